// The fast path of the Python client: validates a key, looks it up and builds the value without running Python code.
//
// One wheel serves Python 3.10 and later, whichever version builds it. Two things in newer headers ignore
// Py_LIMITED_API and must not be used: the macros that return None, True or False (since 3.12 they take no reference),
// and argument formats with a length (since 3.13 they call functions that older versions reject).
#define Py_LIMITED_API 0x030A0000
#include <Python.h>

// The library is included as source so that its calls are inlined.
#include "kiln_near.c"

enum {
    /// Values up to this size are read into a stack buffer.
    USUAL_BYTES = 4096,
    /// The number of attempts to read a value whose size keeps changing.
    ATTEMPTS = 4,
};

/// The item flags of pymemcache's pickle_serde.
enum { INTEGER = 1 << 1, LONG = 1 << 2, TEXT = 1 << 4 };

/// The result of a read that must go to the node.
static PyObject *ask_node;

// MARK: Region

typedef struct {
    PyObject_HEAD kiln_near *near;
} Region;

static PyObject *region_new(PyTypeObject *type, PyObject *arguments, PyObject *names) {
    const char *path, *user = NULL, *password = NULL;
    if (names != NULL && PyDict_Size(names) > 0) {
        PyErr_SetString(PyExc_TypeError, "Region takes no named arguments");
        return NULL;
    }
    if (!PyArg_ParseTuple(arguments, "s|zz", &path, &user, &password)) return NULL;
    kiln_near *near;
    // Opening may block for 0.1 s.
    PyThreadState *const state = PyEval_SaveThread();
    near = kiln_near_open(path, user, password);
    PyEval_RestoreThread(state);
    if (near == NULL) return PyErr_SetFromErrnoWithFilename(PyExc_OSError, path);
    allocfunc const allocate = (allocfunc)PyType_GetSlot(type, Py_tp_alloc);
    Region *const region = (Region *)allocate(type, 0);
    if (region == NULL) {
        kiln_near_close(near);
        return NULL;
    }
    region->near = near;
    return (PyObject *)region;
}

static void region_free(PyObject *self) {
    PyTypeObject *const type = Py_TYPE(self);
    kiln_near_close(((Region *)self)->near);
    ((freefunc)PyType_GetSlot(type, Py_tp_free))(self);
    Py_DECREF(type);
}

static PyObject *region_state(PyObject *self, PyObject *none) {
    (void)none;
    return PyLong_FromLong(kiln_near_state(((Region *)self)->near));
}

static PyObject *region_boot_id(PyObject *self, PyObject *none) {
    (void)none;
    return PyLong_FromUnsignedLongLong(near_load_relaxed(&((Region *)self)->near->boot_id));
}

static PyMethodDef region_methods[] = {
    {"boot_id", region_boot_id, METH_NOARGS, "Returns the boot ID of the node that was attached last, or 0."},
    {"state", region_state, METH_NOARGS, "Returns 0 if shared memory is in use, or the reason why it is not."},
    {NULL, NULL, 0, NULL},
};
static PyType_Slot region_slots[] = {
    {Py_tp_doc, "Region(path, user=None, password=None): the memory that a node shares."},
    {Py_tp_new, region_new},
    {Py_tp_dealloc, region_free},
    {Py_tp_methods, region_methods},
    {0, NULL},
};
static PyType_Spec region_spec = {"kiln_near._near.Region", sizeof(Region), 0, Py_TPFLAGS_DEFAULT, region_slots};
static PyObject *region_type;

// MARK: Reader

/// The client's base class. A read that shared memory answers runs no Python code.
typedef struct {
    /// Both are NULL until `_read_from` is called.
    PyObject_HEAD PyObject *region, *deserialize;
    /// The values are written by pymemcache's pickle_serde.
    int is_pickled, allows_unicode;
    /// Errors are misses.
    int ignores_errors;
    /// If `is_restricted` is set, only the memory of the node with this boot ID is used.
    int is_restricted;
    uint64_t boot_id;
    Py_ssize_t prefix_bytes;
    char prefix[NEAR_KEY_LIMIT];
} Reader;

static PyObject *reader_read_from(PyObject *self, PyObject *arguments) {
    Reader *const reader = (Reader *)self;
    PyObject *region, *prefix_object, *deserialize, *const previous[] = {reader->region, reader->deserialize};
    char *prefix;
    Py_ssize_t prefix_bytes;
    int allows_unicode, is_pickled, ignores_errors;
    if (!PyArg_ParseTuple(
            arguments, "O!SpOpp", region_type, &region, &prefix_object, &allows_unicode, &deserialize, &is_pickled,
            &ignores_errors)
        || PyBytes_AsStringAndSize(prefix_object, &prefix, &prefix_bytes) < 0) {
        return NULL;
    }
    if (prefix_bytes > NEAR_KEY_LIMIT) {
        PyErr_SetString(PyExc_ValueError, "key_prefix is longer than 250 bytes");
        return NULL;
    }
    Py_INCREF(region);
    Py_INCREF(deserialize);
    reader->region = region;
    reader->deserialize = deserialize;
    reader->allows_unicode = allows_unicode;
    reader->is_pickled = is_pickled;
    reader->ignores_errors = ignores_errors;
    reader->prefix_bytes = prefix_bytes;
    memcpy(reader->prefix, prefix, (size_t)prefix_bytes);
    Py_XDECREF(previous[0]);
    Py_XDECREF(previous[1]);
    return Py_NewRef(Py_None);
}

static PyObject *reader_restrict_to(PyObject *self, PyObject *number) {
    uint64_t const boot_id = PyLong_AsUnsignedLongLong(number);
    if (PyErr_Occurred()) return NULL;
    ((Reader *)self)->is_restricted = 1;
    ((Reader *)self)->boot_id = boot_id;
    return Py_NewRef(Py_None);
}

/// Calls `kiln_near_get`, and discards the result if it comes from a node that this reader must not use.
static inline int look_up(
    const Reader *reader, const char *name, Py_ssize_t count, char *value, size_t capacity, kiln_near_item *item) {
    kiln_near *const near = ((Region *)reader->region)->near;
    int const answer = kiln_near_get(near, name, (size_t)count, value, capacity, item);
    if (!reader->is_restricted) return answer;
    return reader->boot_id != 0 && reader->boot_id == near_load_relaxed(&near->boot_id) ? answer : KILN_NEAR_ASK;
}

static int reader_traverse(PyObject *self, visitproc visit, void *arg) {
    Py_VISIT(Py_TYPE(self));
    Py_VISIT(((Reader *)self)->region);
    Py_VISIT(((Reader *)self)->deserialize);
    return 0;
}

static int reader_clear(PyObject *self) {
    Py_CLEAR(((Reader *)self)->region);
    Py_CLEAR(((Reader *)self)->deserialize);
    return 0;
}

static void reader_free(PyObject *self) {
    PyTypeObject *const type = Py_TYPE(self);
    PyObject_GC_UnTrack(self);
    reader_clear(self);
    ((freefunc)PyType_GetSlot(type, Py_tp_free))(self);
    Py_DECREF(type);
}

/// Copies the prefix and the key to `name` and returns the length, or 0 if the key may be invalid.
static Py_ssize_t name_of(const Reader *reader, PyObject *key, char name[NEAR_KEY_LIMIT]) {
    const char *text;
    char *bytes;
    Py_ssize_t count;
    int const is_text = PyUnicode_Check(key);
    if (is_text) {
        text = PyUnicode_AsUTF8AndSize(key, &count);
    } else {
        text = PyBytes_Check(key) && PyBytes_AsStringAndSize(key, &bytes, &count) == 0 ? bytes : NULL;
    }
    if (text == NULL) {
        PyErr_Clear();
        return 0;
    }
    if (count > NEAR_KEY_LIMIT - reader->prefix_bytes) return 0;
    memcpy(name, reader->prefix, (size_t)reader->prefix_bytes);
    int is_bad = 0;
    for (Py_ssize_t at = 0; at < count; at++) {
        unsigned char const byte = (unsigned char)text[at];
        name[reader->prefix_bytes + at] = (char)byte;
        is_bad |= byte <= ' ' || byte == 0x7f || (byte > 0x7f && is_text && !reader->allows_unicode);
    }
    return is_bad ? 0 : reader->prefix_bytes + count;
}

static PyObject *deserialized(const Reader *reader, PyObject *key, PyObject *value, uint32_t flags) {
    if (value == NULL || reader->deserialize == Py_None || (reader->is_pickled && flags == 0)) return value;
    PyObject *const result = PyObject_CallFunction(reader->deserialize, "OOk", key, value, (unsigned long)flags);
    Py_DECREF(value);
    return result;
}

static PyObject *long_value(
    const Reader *reader, PyObject *key, const char *name, Py_ssize_t count, kiln_near_item item) {
    for (int attempt = 0; attempt < ATTEMPTS; attempt++) {
        Py_ssize_t const capacity = (Py_ssize_t)item.size;
        PyObject *const value = PyBytes_FromStringAndSize(NULL, capacity);
        if (value == NULL) return NULL;
        int const answer = look_up(reader, name, count, PyBytes_AsString(value), (size_t)capacity, &item);
        if (answer == KILN_NEAR_HIT && (Py_ssize_t)item.size == capacity) {
            return deserialized(reader, key, value, item.flags);
        }
        Py_DECREF(value);
        if (answer != KILN_NEAR_HIT && answer != KILN_NEAR_SMALL) break;
    }
    Py_INCREF(ask_node);
    return ask_node;
}

/// Returns the value, `ask_node` if the node must be asked, or `otherwise` if the key is known to be absent.
static PyObject *read_here(const Reader *reader, PyObject *key, PyObject *otherwise) {
    char name[NEAR_KEY_LIMIT], value[USUAL_BYTES + 1];
    kiln_near_item item;
    Py_ssize_t const bytes = reader->region == NULL ? 0 : name_of(reader, key, name);
    int const answer = bytes == 0 ? KILN_NEAR_ASK : look_up(reader, name, bytes, value, USUAL_BYTES, &item);
    if (answer == KILN_NEAR_HIT) {
        if (reader->is_pickled && item.flags == TEXT) return PyUnicode_DecodeUTF8(value, item.size, NULL);
        if (reader->is_pickled && (item.flags == INTEGER || item.flags == LONG)) {
            value[item.size] = 0;
            return PyLong_FromString(value, NULL, 10);
        }
        return deserialized(reader, key, PyBytes_FromStringAndSize(value, item.size), item.flags);
    }
    if (answer == KILN_NEAR_SMALL) return long_value(reader, key, name, bytes, item);
    PyObject *const other = answer == KILN_NEAR_ASK ? ask_node : otherwise;
    Py_INCREF(other);
    return other;
}

static PyObject *reader_read_near(PyObject *self, PyObject *const *words, Py_ssize_t count) {
    if (count < 1 || count > 2) {
        PyErr_SetString(PyExc_TypeError, "read_near(key, default=None)");
        return NULL;
    }
    return read_here((const Reader *)self, words[0], count == 2 ? words[1] : Py_None);
}

/// Extracts the key and the default from the arguments of `get`. Returns 0 if the arguments are invalid.
static int get_arguments(PyObject *const *words, Py_ssize_t count, PyObject *names, PyObject *found[2]) {
    Py_ssize_t const named = names == NULL ? 0 : PyTuple_Size(names);
    if (count > 2) return 0;
    for (Py_ssize_t number = 0; number < count; number++) found[number] = words[number];
    for (Py_ssize_t number = 0; number < named; number++) {
        PyObject *const name = PyTuple_GetItem(names, number);
        int const place = PyUnicode_CompareWithASCIIString(name, "key") == 0 ? 0
            : PyUnicode_CompareWithASCIIString(name, "default") == 0         ? 1
                                                                             : -1;
        if (place < count) return 0;
        found[place] = words[count + number];
    }
    return found[0] != NULL;
}

static PyObject *reader_get(PyObject *self, PyObject *const *words, Py_ssize_t count, PyObject *names) {
    PyObject *found[2] = {NULL, Py_None};
    if (!get_arguments(words, count, names, found)) {
        PyErr_SetString(PyExc_TypeError, "get(key, default=None)");
        return NULL;
    }
    PyObject *const value = read_here((const Reader *)self, found[0], found[1]);
    if (value == ask_node) {
        Py_DECREF(value);
        return PyObject_CallMethod(self, "_get_from_node", "OO", found[0], found[1]);
    }
    if (value != NULL || !((const Reader *)self)->ignores_errors || !PyErr_ExceptionMatches(PyExc_Exception)) return value;
    PyErr_Clear();
    Py_INCREF(found[1]);
    return found[1];
}

static PyMethodDef reader_methods[] = {
    {"_read_from", reader_read_from, METH_VARARGS,
     "_read_from(region, prefix, allows_unicode, deserialize, is_pickled, ignores_errors): configures reads."},
    {"_restrict_to", reader_restrict_to, METH_O,
     "_restrict_to(boot_id): reads only the memory of the node with this boot ID, or no memory for 0."},
    {"read_near", (PyCFunction)(void (*)(void))reader_read_near, METH_FASTCALL,
     "read_near($self, key, default=None, /)\n--\n\n"
     "Returns the value, ASK if the node must be asked, or the default if the key is known to be absent."},
    {"get", (PyCFunction)(void (*)(void))reader_get, METH_FASTCALL | METH_KEYWORDS,
     "get($self, key, default=None)\n--\n\nReturns the value, or the default if the key is absent."},
    {NULL, NULL, 0, NULL},
};
static PyType_Slot reader_slots[] = {
    {Py_tp_doc, "Reads keys from shared memory, and calls `_get_from_node(key, default)` for the others."},
    {Py_tp_dealloc, reader_free},
    {Py_tp_traverse, reader_traverse},
    {Py_tp_clear, reader_clear},
    {Py_tp_methods, reader_methods},
    {0, NULL},
};
static PyType_Spec reader_spec = {
    "kiln_near._near.Reader", sizeof(Reader), 0, Py_TPFLAGS_DEFAULT | Py_TPFLAGS_BASETYPE | Py_TPFLAGS_HAVE_GC,
    reader_slots};

// MARK: Module

/// This is in C because eventlet removes `select.poll`, and `select.select` fails for descriptors from 1024 up.
static PyObject *module_has_input(PyObject *module, PyObject *arguments) {
    (void)module;
    int descriptor, is_tls;
    if (!PyArg_ParseTuple(arguments, "ip", &descriptor, &is_tls)) return NULL;
    // TLS sends records of its own, so only the end of the connection counts there.
    struct pollfd watched = {.fd = descriptor, .events = is_tls ? POLLRDHUP : POLLRDHUP | POLLIN};
    return PyBool_FromLong(poll(&watched, 1, 0) != 0);
}

static PyMethodDef module_methods[] = {
    {"has_input", module_has_input, METH_VARARGS,
     "has_input(descriptor, is_tls): returns true if a socket has unread data or its peer has closed it."},
    {NULL, NULL, 0, NULL},
};
static struct PyModuleDef definition = {
    PyModuleDef_HEAD_INIT, .m_name = "_near", .m_doc = "Reads the memory that a Kiln node shares.", .m_size = -1,
    .m_methods = module_methods};

PyMODINIT_FUNC PyInit__near(void) {
    PyObject *const module = PyModule_Create(&definition);
    PyObject *const reader_type = PyType_FromSpec(&reader_spec);
    region_type = PyType_FromSpec(&region_spec);
    ask_node = PyObject_CallNoArgs((PyObject *)&PyBaseObject_Type);
    if (module == NULL || reader_type == NULL || region_type == NULL || ask_node == NULL
        || PyModule_AddObjectRef(module, "Reader", reader_type) < 0
        || PyModule_AddObjectRef(module, "Region", region_type) < 0
        || PyModule_AddObjectRef(module, "ASK", ask_node) < 0) {
        return NULL;
    }
    return module;
}
