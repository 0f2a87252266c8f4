// Returns unused pages of the program's code and heap to the system.
#ifndef KILN_CLINUX_RESIDENT_H
#define KILN_CLINUX_RESIDENT_H

#include <elf.h>
#include <malloc.h>
#include <sys/mman.h>
#include <unistd.h>

// The first fields of `struct dl_phdr_info`. glibc declares it and the function only under _GNU_SOURCE.
struct kiln_loaded_file {
    Elf64_Addr base;
    const char *name;
    const Elf64_Phdr *headers;
    Elf64_Half count;
};
extern int dl_iterate_phdr(int (*visit)(struct kiln_loaded_file *, size_t, void *), void *argument);

/// Returns 1 if the loader has changed a file's read-only pages, so that they cannot be read from the file again.
static inline int kiln_has_text_relocations(const struct kiln_loaded_file *file) {
    for (int number = 0; number < file->count; number++) {
        if (file->headers[number].p_type != PT_DYNAMIC) continue;
        const Elf64_Dyn *entry = (const Elf64_Dyn *)(file->base + file->headers[number].p_vaddr);
        for (; entry->d_tag != DT_NULL; entry++) {
            if (entry->d_tag == DT_TEXTREL) return 1;
            if (entry->d_tag == DT_FLAGS && entry->d_un.d_val & DF_TEXTREL) return 1;
        }
    }
    return 0;
}

/// Finds the whole pages of a file's segment; returns 0 unless the segment is loaded and read-only.
static inline int kiln_read_only_pages(const struct kiln_loaded_file *file, int number, char **start, char **end) {
    const Elf64_Phdr *header = file->headers + number;
    if (header->p_type != PT_LOAD || header->p_flags & PF_W) return 0;
    unsigned long mask = (unsigned long)sysconf(_SC_PAGESIZE) - 1;
    *start = (char *)((file->base + header->p_vaddr + mask) & ~mask);
    *end = (char *)((file->base + header->p_vaddr + header->p_filesz) & ~mask);
    return *start < *end;
}

static inline int kiln_drop_file(struct kiln_loaded_file *file, size_t size, void *argument) {
    if (kiln_has_text_relocations(file)) return 0;
    char *start, *end;
    for (int number = 0; number < file->count; number++) {
        if (kiln_read_only_pages(file, number, &start, &end)) madvise(start, end - start, MADV_DONTNEED);
    }
    return 0;
}

/// Unmaps the read-only pages of the program and its libraries. They stay in the page cache, and those that are
/// still in use are mapped again by their next access.
static inline void kiln_drop_code(void) { dl_iterate_phdr(kiln_drop_file, 0); }

static inline int kiln_divide_file(struct kiln_loaded_file *file, size_t size, void *argument) {
    long piece = *(long *)argument;
    char *start, *end;
    for (int number = 0; number < file->count; number++) {
        if (!(file->headers[number].p_flags & PF_X) || !kiln_read_only_pages(file, number, &start, &end)) continue;
        for (; end - start > piece; start += 2 * piece) {
            if (madvise(start, piece, MADV_NOHUGEPAGE) != 0) break;
        }
    }
    return 0;
}

/// Divides the code into mappings of `bytes` each, because a page fault maps neighbouring pages only within one
/// mapping. Every second piece gets a flag that has no other effect on it. Does nothing if pages are that large.
static inline void kiln_divide_code(unsigned long bytes) {
    long piece = (long)bytes;
    if (piece >= sysconf(_SC_PAGESIZE)) dl_iterate_phdr(kiln_divide_file, &piece);
}

/// Releases the free end of the calling thread's heap, and then sets malloc's trim threshold to `threshold`.
///
/// glibc does this only when a block of at least 64 KiB is freed, and only above that threshold.
static inline void kiln_trim_thread_heap(int threshold) {
    mallopt(M_TRIM_THRESHOLD, 256 << 10);
    void *volatile block = malloc(64 << 10);
    free(block);
    mallopt(M_TRIM_THRESHOLD, threshold);
}

#endif
