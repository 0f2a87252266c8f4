// TLS sessions without a socket: received bytes go in by a pointer, and bytes to send come out into a buffer of the
// caller. Macros, callbacks and the error queue of OpenSSL's libssl stay in this file.
#ifndef KILN_COPENSSL_TLS_H
#define KILN_COPENSSL_TLS_H

#include <openssl/bio.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#include <string.h>

/// The input and output buffers that a session uses in place of a socket during one call.
struct kiln_pipe {
    const unsigned char *input;
    unsigned long unread;
    unsigned char *output;
    unsigned long written;
    unsigned long capacity;
};

static int kiln_pipe_read(BIO *bio, char *bytes, int count) {
    struct kiln_pipe *pipe = (struct kiln_pipe *)BIO_get_data(bio);
    BIO_clear_retry_flags(bio);
    if (count <= 0) return 0;
    if (pipe->unread == 0) {
        BIO_set_retry_read(bio);
        return -1;
    }
    unsigned long part = pipe->unread < (unsigned long)count ? pipe->unread : (unsigned long)count;
    memcpy(bytes, pipe->input, part);
    pipe->input += part;
    pipe->unread -= part;
    return (int)part;
}

static int kiln_pipe_write(BIO *bio, const char *bytes, int count) {
    struct kiln_pipe *pipe = (struct kiln_pipe *)BIO_get_data(bio);
    BIO_clear_retry_flags(bio);
    unsigned long room = pipe->capacity - pipe->written;
    if (count <= 0) return 0;
    if (room == 0) {
        BIO_set_retry_write(bio);
        return -1;
    }
    unsigned long part = room < (unsigned long)count ? room : (unsigned long)count;
    memcpy(pipe->output + pipe->written, bytes, part);
    pipe->written += part;
    return (int)part;
}

static long kiln_pipe_control(BIO *bio, int command, long number, void *pointer) {
    (void)bio, (void)number, (void)pointer;
    return command == BIO_CTRL_FLUSH;
}

/// OpenSSL's table of functions for a `kiln_pipe`; created once for all sessions.
static inline BIO_METHOD *kiln_pipe_methods(void) {
    BIO_METHOD *methods = BIO_meth_new(BIO_get_new_index() | BIO_TYPE_SOURCE_SINK, "kiln");
    if (methods == 0) return 0;
    BIO_meth_set_read(methods, kiln_pipe_read);
    BIO_meth_set_write(methods, kiln_pipe_write);
    BIO_meth_set_ctrl(methods, kiln_pipe_control);
    return methods;
}

/// Writes OpenSSL's description of the last failure to `text`, which must hold at least one byte.
static inline void kiln_tls_reason(char *text, unsigned long count) {
    unsigned long code = ERR_peek_last_error();
    // The system's reason for an unreadable file precedes OpenSSL's "system lib".
    unsigned long first = ERR_peek_error();
    if (first != 0 && ERR_SYSTEM_ERROR(first)) code = first;
    const char *reason = code == 0 ? 0 : ERR_reason_error_string(code);
    if (reason == 0) reason = code != 0 && ERR_SYSTEM_ERROR(code) ? strerror(ERR_GET_REASON(code)) : "unknown";
    strncpy(text, reason, count - 1);
    text[count - 1] = 0;
    ERR_clear_error();
}

/// The session ID context: OpenSSL resumes a session only if its ID context matches.
static const unsigned char kiln_tls_purpose[4] = {'k', 'i', 'l', 'n'};

/// Creates a context for TLS 1.2 and later; null on failure.
static inline SSL_CTX *kiln_tls_context(int is_server) {
    ERR_clear_error();
    SSL_CTX *context = SSL_CTX_new(is_server ? TLS_server_method() : TLS_client_method());
    if (context == 0) return 0;
    SSL_CTX_set_min_proto_version(context, TLS1_2_VERSION);
    SSL_CTX_set_options(context, SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_COMPRESSION | SSL_OP_CIPHER_SERVER_PREFERENCE);
    // OpenSSL allocates memory for all certificates of a client as soon as the client announces their size.
    SSL_CTX_set_max_cert_list(context, 32 << 10);
    // Releases a session's buffers, 34 KiB, between records.
    SSL_CTX_set_mode(context, SSL_MODE_RELEASE_BUFFERS);
    // Clients keep the tickets for resumption; the server stores no sessions.
    SSL_CTX_set_session_cache_mode(context, SSL_SESS_CACHE_OFF);
    SSL_CTX_set_session_id_context(context, kiln_tls_purpose, sizeof kiln_tls_purpose);
    SSL_CTX_set_num_tickets(context, 1);
    return context;
}

/// Loads a certificate and the intermediate certificates that follow it; 1 on success.
static int kiln_tls_use_chain(SSL_CTX *context, BIO *input) {
    X509 *certificate = PEM_read_bio_X509_AUX(input, 0, 0, 0);
    int isUsed = certificate != 0 && SSL_CTX_use_certificate(context, certificate) == 1;
    X509_free(certificate);
    if (!isUsed) return 0;
    while ((certificate = PEM_read_bio_X509(input, 0, 0, 0)) != 0) {
        if (SSL_CTX_add0_chain_cert(context, certificate) == 1) continue;
        X509_free(certificate);
        return 0;
    }
    // This error marks the end of the list.
    unsigned long code = ERR_peek_last_error();
    if (ERR_GET_LIB(code) != ERR_LIB_PEM || ERR_GET_REASON(code) != PEM_R_NO_START_LINE) return 0;
    ERR_clear_error();
    return 1;
}

/// Loads a certificate chain and its private key from PEM text; 1 on success.
static inline int kiln_tls_identity(SSL_CTX *context, const void *chain, int chain_count, const void *key,
                                    int key_count) {
    ERR_clear_error();
    BIO *chain_input = BIO_new_mem_buf(chain, chain_count);
    BIO *key_input = BIO_new_mem_buf(key, key_count);
    EVP_PKEY *secret = 0;
    int isUsed = chain_input != 0 && key_input != 0 && kiln_tls_use_chain(context, chain_input) &&
                 (secret = PEM_read_bio_PrivateKey(key_input, 0, 0, 0)) != 0 &&
                 SSL_CTX_use_PrivateKey(context, secret) == 1 && SSL_CTX_check_private_key(context) == 1;
    EVP_PKEY_free(secret);
    BIO_free(key_input);
    BIO_free(chain_input);
    return isUsed;
}

/// Loads trusted CA certificates and revocation lists from PEM text. A server also sends the CA names to its
/// clients. 1 on success.
static inline int kiln_tls_trust(SSL_CTX *context, const void *text, int count, int is_server) {
    ERR_clear_error();
    BIO *input = BIO_new_mem_buf(text, count);
    STACK_OF(X509_INFO) *found = input == 0 ? 0 : PEM_X509_INFO_read_bio(input, 0, 0, 0);
    BIO_free(input);
    X509_STORE *store = SSL_CTX_get_cert_store(context);
    int authorities = 0, isTaken = found != 0;
    for (int index = 0; isTaken && index < sk_X509_INFO_num(found); index++) {
        X509_INFO *entry = sk_X509_INFO_value(found, index);
        if (entry->x509 != 0) {
            authorities++;
            isTaken = X509_STORE_add_cert(store, entry->x509) == 1 &&
                      (!is_server || SSL_CTX_add_client_CA(context, entry->x509) == 1);
        }
        if (isTaken && entry->crl != 0) isTaken = X509_STORE_add_crl(store, entry->crl) == 1;
    }
    sk_X509_INFO_pop_free(found, X509_INFO_free);
    if (isTaken && authorities == 0) ERR_raise(ERR_LIB_PEM, PEM_R_NO_START_LINE);
    return isTaken && authorities > 0;
}

/// Sets the ciphers of TLS 1.2, or, if the list begins with TLS_, those of TLS 1.3; 1 on success.
static inline int kiln_tls_ciphers(SSL_CTX *context, const char *list) {
    ERR_clear_error();
    return strncmp(list, "TLS_", 4) == 0 ? SSL_CTX_set_ciphersuites(context, list)
                                         : SSL_CTX_set_cipher_list(context, list);
}

static inline int kiln_tls_minimum(SSL_CTX *context, int is_1_3) {
    return SSL_CTX_set_min_proto_version(context, is_1_3 ? TLS1_3_VERSION : TLS1_2_VERSION);
}

/// The maximum number of keys of a context, and the lengths of a key's name and secret.
#define KILN_TLS_KEY_LIMIT 8
#define KILN_TLS_KEY_NAME_BYTES 16
#define KILN_TLS_SECRET_BYTES 32

/// The pre-shared keys of a context (RFC 8446, section 4.2.11).
struct kiln_tls_keys {
    int count;
    unsigned char names[KILN_TLS_KEY_LIMIT][KILN_TLS_KEY_NAME_BYTES];
    unsigned char secrets[KILN_TLS_KEY_LIMIT][KILN_TLS_SECRET_BYTES];
};

/// Adds a key; there must be fewer than the limit.
static inline void kiln_tls_add_key(struct kiln_tls_keys *keys, const unsigned char *name,
                                    const unsigned char *secret) {
    memcpy(keys->names[keys->count], name, KILN_TLS_KEY_NAME_BYTES);
    memcpy(keys->secrets[keys->count], secret, KILN_TLS_SECRET_BYTES);
    keys->count++;
}

/// Creates a key in OpenSSL's form, for the one cipher suite of `kiln_tls_share_keys`; null on failure.
static SSL_SESSION *kiln_tls_known_session(SSL *session, const unsigned char *secret) {
    static const unsigned char aes_256_gcm_sha384[2] = {0x13, 0x02};
    const SSL_CIPHER *cipher = SSL_CIPHER_find(session, aes_256_gcm_sha384);
    SSL_SESSION *known = SSL_SESSION_new();
    if (known != 0 && cipher != 0 && SSL_SESSION_set1_master_key(known, secret, KILN_TLS_SECRET_BYTES) == 1 &&
        SSL_SESSION_set_cipher(known, cipher) == 1 && SSL_SESSION_set_protocol_version(known, TLS1_3_VERSION) == 1 &&
        SSL_SESSION_set1_id_context(known, kiln_tls_purpose, sizeof kiln_tls_purpose) == 1)
        return known;
    SSL_SESSION_free(known);
    return 0;
}

/// The client's PSK callback, which always offers the first key.
static int kiln_tls_use_key(SSL *session, const EVP_MD *hash, const unsigned char **name, size_t *count,
                            SSL_SESSION **known) {
    // All possible suites have the same hash.
    (void)hash;
    const struct kiln_tls_keys *keys = (const struct kiln_tls_keys *)SSL_CTX_get_app_data(SSL_get_SSL_CTX(session));
    *name = keys->names[0];
    *count = KILN_TLS_KEY_NAME_BYTES;
    *known = kiln_tls_known_session(session, keys->secrets[0]);
    return *known != 0;
}

/// The server's PSK callback, which looks up the key that the client offers. If the key is unknown, the server falls
/// back to its certificate, or fails if it has none.
static int kiln_tls_find_key(SSL *session, const unsigned char *name, size_t count, SSL_SESSION **known) {
    const struct kiln_tls_keys *keys = (const struct kiln_tls_keys *)SSL_CTX_get_app_data(SSL_get_SSL_CTX(session));
    *known = 0;
    if (count != KILN_TLS_KEY_NAME_BYTES) return 1;
    for (int index = 0; index < keys->count; index++) {
        if (memcmp(name, keys->names[index], count) != 0) continue;
        *known = kiln_tls_known_session(session, keys->secrets[index]);
        return *known != 0;
    }
    return 1;
}

/// Lets sessions of a context use `keys`, which must live as long as any of them; 1 on success.
static inline int kiln_tls_share_keys(SSL_CTX *context, struct kiln_tls_keys *keys) {
    ERR_clear_error();
    SSL_CTX_set_psk_use_session_callback(context, kiln_tls_use_key);
    SSL_CTX_set_psk_find_session_callback(context, kiln_tls_find_key);
    // Session tickets are unnecessary, because a pre-shared key makes the handshake just as fast.
    SSL_CTX_set_num_tickets(context, 0);
    // A key is tied to one hash function, so allow only one cipher suite, which always matches.
    return SSL_CTX_set_app_data(context, keys) == 1 && kiln_tls_minimum(context, 1) == 1 &&
           SSL_CTX_set_ciphersuites(context, "TLS_AES_256_GCM_SHA384") == 1;
}

/// Opens a session that reads and writes through `pipe`, which must outlive it; null on failure.
static inline SSL *kiln_tls_open(SSL_CTX *context, BIO_METHOD *methods, struct kiln_pipe *pipe, int is_server) {
    ERR_clear_error();
    SSL *session = SSL_new(context);
    BIO *bio = BIO_new(methods);
    if (session == 0 || bio == 0) {
        SSL_free(session);
        BIO_free(bio);
        return 0;
    }
    BIO_set_data(bio, pipe);
    BIO_set_init(bio, 1);
    SSL_set_bio(session, bio, bio);
    if (is_server) SSL_set_accept_state(session);
    else SSL_set_connect_state(session);
    return session;
}

/// Requires the server's certificate to have `name`, a host name or an address; 1 on success.
static inline int kiln_tls_expect(SSL *session, const char *name) {
    if (X509_VERIFY_PARAM_set1_ip_asc(SSL_get0_param(session), name) == 1) return 1;
    ERR_clear_error();
    return SSL_set1_host(session, name) == 1 && SSL_set_tlsext_host_name(session, name) == 1;
}

/// Returns 1 if a certificate has `name`, a host name or an address, among its subject alternative names.
///
/// Wildcards and common names do not count: either would let one certificate stand for several names.
static inline int kiln_tls_is_named(X509 *certificate, const char *name, unsigned long count) {
    // OpenSSL treats a leading dot as a wildcard for all subdomains.
    if (certificate == 0 || count == 0 || name[0] == '.' || memchr(name, 0, count) != 0) return 0;
    int isNamed = X509_check_ip_asc(certificate, name, 0) == 1 ||
                  X509_check_host(certificate, name, count,
                                  X509_CHECK_FLAG_NO_WILDCARDS | X509_CHECK_FLAG_NEVER_CHECK_SUBJECT, 0) == 1;
    ERR_clear_error();
    return isNamed;
}

/// Writes a certificate's subject alternative names, separated by spaces, truncated to `count` (at least 1).
static inline void kiln_tls_names(X509 *certificate, char *text, unsigned long count) {
    BIO *output = BIO_new(BIO_s_mem());
    GENERAL_NAMES *names = certificate == 0 ? 0 : X509_get_ext_d2i(certificate, NID_subject_alt_name, 0, 0);
    for (int index = 0; output != 0 && index < sk_GENERAL_NAME_num(names); index++) {
        if (index > 0) BIO_write(output, " ", 1);
        GENERAL_NAME_print(output, sk_GENERAL_NAME_value(names, index));
    }
    int length = output == 0 ? 0 : BIO_read(output, text, (int)count - 1);
    if (length < 0) length = 0;
    // The text goes into a log, so unprintable characters are replaced.
    for (int index = 0; index < length; index++)
        if (text[index] < ' ' || text[index] > 126) text[index] = '?';
    text[length] = 0;
    GENERAL_NAMES_free(names);
    BIO_free(output);
    ERR_clear_error();
}

/// Returns OpenSSL's verification error for the peer's certificate; null if it is valid or there is no certificate.
static inline const char *kiln_tls_complaint(const SSL *session) {
    // For a session with a pre-shared key, OpenSSL reports "unspecified" about the missing certificate.
    long result = SSL_session_reused(session) ? X509_V_OK : SSL_get_verify_result(session);
    return result == X509_V_OK ? 0 : X509_verify_cert_error_string(result);
}

/// Decrypts into `bytes`. Returns the number of bytes, 0 if the peer closed the session, -1 if more input is needed,
/// or -2 on failure.
///
/// The thread's error queue is not cleared first, because that is slow. An old error makes `SSL_get_error` report a
/// failure, so that function is called only when the session has ended or failed.
static inline int kiln_tls_read(SSL *session, void *bytes, int count) {
    int result = SSL_read(session, bytes, count);
    if (result > 0) return result;
    if (SSL_want_read(session) && BIO_should_read(SSL_get_rbio(session))) return -1;
    return SSL_get_error(session, result) == SSL_ERROR_ZERO_RETURN ? 0 : -2;
}

/// Encrypts `count` bytes as one record; 1 on success.
static inline int kiln_tls_write(SSL *session, const void *bytes, int count) {
    return SSL_write(session, bytes, count) == count;
}

/// Continues the handshake. Returns 1 when it is complete, -1 if more input is needed, or -2 on failure.
static inline int kiln_tls_greet(SSL *session) {
    ERR_clear_error();
    int result = SSL_do_handshake(session);
    if (result == 1) return 1;
    return SSL_get_error(session, result) == SSL_ERROR_WANT_READ ? -1 : -2;
}

/// Returns 1 if decrypted bytes are waiting in the session.
static inline int kiln_tls_waiting(const SSL *session) { return SSL_pending(session) > 0; }

#endif
