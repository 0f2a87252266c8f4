// A simulated program that reads a node's memory through near.h: on a stack of its own, so that it may stand still between
// any two loads while the world goes on.
#ifndef KILN_NEAR_PROGRAM_H
#define KILN_NEAR_PROGRAM_H

#include <stdint.h>
#include <stdlib.h>
#include <ucontext.h>

static void near_program_pause(void);
static uint64_t near_program_now(void);
#define NEAR_LOAD(order, at) (near_program_pause(), near_load_##order(at))
#define NEAR_NOW() (near_program_pause(), near_program_now())
#define WORD_COPY
#include "../../../Sources/Clients/CNear/include/near.h"

struct near_program {
    ucontext_t caller, own;
    struct near_view view;
    struct near_item item;
    uint64_t hash, key_bytes, now;
    int loads, result, is_done;
    char key[64], value[512], stack[1 << 16];
};

/// Where the program stands that runs on this thread, if one does. (Swift leaves out variables of a header, unless they
/// belong to a function.)
static inline struct near_program **near_program_place(void) {
    static __thread struct near_program *program;
    return &program;
}

static void near_program_pause(void) {
    struct near_program *const program = *near_program_place();
    if (program && program->loads-- <= 0) swapcontext(&program->own, &program->caller);
}
static uint64_t near_program_now(void) { return (*near_program_place())->now; }

static void near_program_main(void) {
    struct near_program *const program = *near_program_place();
    program->result = near_read(&program->view, program->hash, program->key, program->key_bytes, program->value,
                                sizeof program->value, &program->item);
    program->is_done = 1;
}

static inline void *near_program_make(void) {
    struct near_program *const program = calloc(1, sizeof *program);
    if (program) program->result = NEAR_ASK;
    return program;
}
static inline void near_program_free(void *program) { free(program); }

/// Begins to read a key of at most 64 bytes; nothing is loaded yet. Returns 0 if the region can't be read.
static inline int near_program_begin(void *handle, const void *region, uint64_t bytes, void *counts, uint64_t counts_bytes,
                                     uint64_t hash, const void *key, uint64_t key_bytes) {
    struct near_program *const program = handle;
    if (!near_view(&program->view, region, bytes, counts_bytes)) return 0;
    program->view.region = region;
    program->view.counts = counts;
    program->hash = hash;
    program->key_bytes = key_bytes;
    memcpy(program->key, key, key_bytes);
    program->is_done = 0;
    getcontext(&program->own);
    program->own.uc_stack.ss_sp = program->stack;
    program->own.uc_stack.ss_size = sizeof program->stack;
    program->own.uc_link = &program->caller;
    makecontext(&program->own, near_program_main, 0);
    return 1;
}

/// Goes on for so many loads, or to the end, by a clock that shows `now`. Returns 1 if it has ended.
static inline int near_program_resume(void *handle, int loads, uint64_t now) {
    struct near_program *const program = handle;
    program->loads = loads;
    program->now = now;
    *near_program_place() = program;
    swapcontext(&program->caller, &program->own);
    *near_program_place() = 0;
    return program->is_done;
}

/// What a read that has ended was told: the length of the value, or -1 if the node has to be asked.
static inline long near_program_value(const void *handle, const char **value) {
    const struct near_program *const program = handle;
    *value = program->value;
    return program->result == NEAR_HIT ? (long)program->item.bytes : -1;
}

/// Returns 1 if a read that has ended found that the key is absent.
static inline int near_program_knows_miss(const void *handle) {
    return ((const struct near_program *)handle)->result == NEAR_KNOWN_MISS;
}

#endif
