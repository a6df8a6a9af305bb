/* The C interface of the mesh. Generated from sdk/c/src by sdk/c/make-header: change the Rust code instead.
 *
 * Rules for all functions
 *
 * - They return a status: ASPEN_OK, or a negative one that says what the program can do. `aspen_last_error` says
 *   more.
 * - Names and other texts are UTF-8 and end with NUL. Data has a length, and may be NULL if that is 0.
 * - Outputs are zero if a function fails. What a function returns in them belongs to the program, which frees
 *   it with `aspen_bytes_free`, `aspen_text_free`, `aspen_event_free` or `aspen_entry_free`. It is fine to free zero.
 * - Times are milliseconds. A negative time is no limit, unless a function says otherwise.
 * - A handle stands for an object until `aspen_close` or `aspen_free`. It is an error to use it later, and
 *   nothing else.
 * - All functions may be called on several threads at once, also with the same handle. They block only their
 *   own thread. `aspen_close` on another thread ends those that wait for the next item of a stream.
 * - A process that was forked after the first use needs `exec` before it can use the library.
 *
 * Every operation
 *
 * The functions with types cover events, calls with one response, keys and locks. `aspen_do` and `aspen_begin` do
 * everything that the mesh can do, with encoded arguments: all operations are listed with their arguments in
 * sdk/vectors/surface.json. Arguments that are left out at the end have their defaults, as has nil. Times are
 * seconds there.
 *
 * The encoding is MessagePack with nil, booleans, integers of 64 bits, floats of 64 bits, strings, binary
 * data and arrays, and with these extensions:
 *
 *   1  JSON text
 *   2  an object: its handle in 8 bytes, the highest byte first. In results, the name of its class follows, and the
 *      handle belongs to the program.
 *   3  a function of the program, as an argument: a number in 8 bytes that the program chooses
 *   4  a record, in results: a string with its type, and an array with its fields
 *
 * Arguments are an array. Messages of a queue are arrays, too, and begin with their kind:
 *
 *   [0, number, result]                       an operation is done
 *   [1, number, status, message, hint, code]  an operation has failed
 *   [2, function, call, arguments]            a function is called: answer with `aspen_answer` or `aspen_refuse`
 *   [3, call]                                 the caller has given up: no answer is needed
 *   [4, function]                             a function is not called any more
 */


#ifndef ASPEN_H
#define ASPEN_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/**
 * What a function returns. Failures are negative, and `aspen_last_error` says more about them.
 */
enum aspen_status
#if defined(__cplusplus) || __STDC_VERSION__ >= 202311L
  : int32_t
#endif // defined(__cplusplus) || __STDC_VERSION__ >= 202311L
 {
    /**
     * It is done.
     */
    ASPEN_OK = 0,
    /**
     * A stream has ended.
     */
    ASPEN_END = 1,
    /**
     * An operation continues, and its queue gets the result.
     */
    ASPEN_PENDING = 2,
    /**
     * An argument is invalid: correct it.
     */
    ASPEN_INVALID_ARGUMENT = -1,
    /**
     * What was named does not exist.
     */
    ASPEN_NOT_FOUND = -2,
    /**
     * Another program uses or has changed it.
     */
    ASPEN_CONFLICT = -3,
    /**
     * The program lacks a permission.
     */
    ASPEN_DENIED = -4,
    /**
     * No answer came in time. The work may have been done.
     */
    ASPEN_TIMED_OUT = -5,
    /**
     * The other side cannot be reached, or has too much to do: try again later.
     */
    ASPEN_UNAVAILABLE = -6,
    /**
     * The service answered with an error of its own, which `code` names.
     */
    ASPEN_CALL_FAILED = -7,
    /**
     * The node, the connection or the handle is closed.
     */
    ASPEN_CLOSED = -8,
    /**
     * A fault of this library or of the system below it.
     */
    ASPEN_INTERNAL = -9,
    /**
     * The server stopped or was lost during a call. The call may have run.
     */
    ASPEN_INTERRUPTED = -10,
};
#ifndef __cplusplus
#if __STDC_VERSION__ >= 202311L
typedef enum aspen_status aspen_status;
#else
typedef int32_t aspen_status;
#endif // __STDC_VERSION__ >= 202311L
#endif // __cplusplus

/**
 * What happened to a key.
 */
enum aspen_change
#if defined(__cplusplus) || __STDC_VERSION__ >= 202311L
  : int32_t
#endif // defined(__cplusplus) || __STDC_VERSION__ >= 202311L
 {
    /**
     * The entry is a key that is there.
     */
    ASPEN_SET = 0,
    /**
     * The program or another deleted it.
     */
    ASPEN_DELETED = 1,
    /**
     * Its time to live is over.
     */
    ASPEN_EXPIRED = 2,
    /**
     * Its lease has ended.
     */
    ASPEN_REVOKED = 3,
};
#ifndef __cplusplus
#if __STDC_VERSION__ >= 202311L
typedef enum aspen_change aspen_change;
#else
typedef int32_t aspen_change;
#endif // __STDC_VERSION__ >= 202311L
#endif // __cplusplus

/**
 * Why a function failed. No text is NULL.
 */
typedef struct {
    /**
     * What the function returned.
     */
    aspen_status status;
    /**
     * What failed, and why.
     */
    const char *message;
    /**
     * What a person can do about it, or an empty text.
     */
    const char *hint;
    /**
     * A stable word of the service or the cluster, such as `NO_QUORUM`, or an empty text.
     */
    const char *code;
} aspen_error;

/**
 * Bytes that the library returns. A NUL follows them, so text can be printed as it is.
 */
typedef struct {
    /**
     * The first byte.
     */
    char *data;
    /**
     * How many there are, without the NUL.
     */
    size_t len;
} aspen_bytes;

/**
 * Stands for a node, a stream or another object. 0 is none. Any thread may use it, also several at once.
 */
typedef uint64_t aspen_handle;

/**
 * An event of a channel.
 */
typedef struct {
    /**
     * The channel.
     */
    char *channel;
    /**
     * What was published.
     */
    aspen_bytes data;
    /**
     * The identity of the node that published it.
     */
    char *publisher;
    /**
     * Its number among the events of this publisher on this channel.
     */
    uint64_t sequence;
    /**
     * Events that the program missed before this one, because it was too slow or cut off.
     */
    uint64_t lost;
} aspen_event;

/**
 * Answers a call: `request` is JSON text, and `caller` the identity of the node that calls. Both are there
 * until the function returns.
 *
 * It runs on a thread of its own, and may block. It answers with `aspen_respond` or `aspen_refuse`, also later
 * and on other threads.
 */
typedef void (*aspen_handler)(void *context, aspen_handle call, const char *request, const char *caller);

/**
 * Frees the context of a handler.
 */
typedef void (*aspen_release)(void *context);

/**
 * A key of the cluster with its value, or a change of it.
 */
typedef struct {
    /**
     * What happened to the key, for `aspen_watch`; `ASPEN_SET` otherwise.
     */
    aspen_change change;
    /**
     * The key.
     */
    char *key;
    /**
     * The value. Its `data` is NULL if the key is gone.
     */
    aspen_bytes value;
    /**
     * The revision that wrote this.
     */
    uint64_t revision;
} aspen_entry;

#ifdef __cplusplus
extern "C" {
#endif // __cplusplus

/**
 * Says why the last function that failed on this thread did so. The texts stay until the next failure on
 * this thread.
 */
aspen_error aspen_last_error(void);

/**
 * Frees bytes that the library returned, and sets the structure to zero. NULL is fine.
 */
void aspen_bytes_free(aspen_bytes *bytes);

/**
 * Frees a text that the library returned, and sets it to NULL: `aspen_text_free(&text)`.
 */
void aspen_text_free(char **text);

/**
 * Ends what a handle stands for, then frees the handle. Everything that waits for it ends.
 *
 * A node first delivers what was published, a lock is released, and a service stops. This takes 10 seconds
 * at most. The handle is free in any case, also if this returns an error.
 */
aspen_status aspen_close(aspen_handle handle);

/**
 * Frees a handle, and waits for nothing. What it stands for ends in the background, unless other objects
 * need it.
 *
 * Returns an error if the handle is free already.
 */
aspen_status aspen_free(aspen_handle handle);

/**
 * Joins the mesh of this machine, or starts one. All texts may be NULL.
 *
 * With a name in `identity`, the node has the same identity in each run; only one program at a time can use
 * it. `config_dir` is the folder with the mesh secret, instead of `~/.config/net`. With a folder in
 * `storage`, the node stores logs and blobs for the mesh there. End the node with `aspen_close`, which
 * delivers what was published.
 */
aspen_status aspen_start(const char *identity, const char *config_dir, const char *storage, aspen_handle *node);

/**
 * The node's identity, as other nodes see it. Free it with `aspen_text_free`.
 */
aspen_status aspen_identity(aspen_handle node, char **identity);

/**
 * Publishes an event. `subscribers` may be NULL; it gets how many subscribers have joined so far.
 *
 * A new channel keeps its first events for two seconds, for subscribers that have yet to hear of it.
 */
aspen_status aspen_publish(aspen_handle node,
                           const char *channel,
                           const void *data,
                           size_t data_len,
                           uint64_t *subscribers);

/**
 * Subscribes to a channel, or to all channels below a name that ends with a slash. End it with `aspen_close`.
 */
aspen_status aspen_subscribe(aspen_handle node, const char *channel, aspen_handle *events);

/**
 * Waits for the next event, without end if `timeout_ms` is negative. Free the event with `aspen_event_free`.
 *
 * Returns `ASPEN_END` after the last event, and `ASPEN_TIMED_OUT` if none came in time.
 */
aspen_status aspen_next_event(aspen_handle events, int64_t timeout_ms, aspen_event *event);

/**
 * Frees what is in an event, and sets it to zero. NULL is fine.
 */
void aspen_event_free(aspen_event *event);

/**
 * Calls a method of a service, at any node that serves it. Request and response are JSON text; a request
 * that is NULL is `null`. Free the response with `aspen_text_free`.
 *
 * Returns `ASPEN_TIMED_OUT` after `timeout_ms`, or after 30 seconds if that is negative.
 */
aspen_status aspen_call(aspen_handle node,
                        const char *service,
                        const char *method,
                        const char *request,
                        int64_t timeout_ms,
                        char **response);

/**
 * Answers the calls of a method of a service, from all nodes of the mesh, until `service_handle` or the node
 * is closed.
 *
 * `release` may be NULL. Otherwise it is called once with `context`, when no call needs that any more, also if
 * this function fails; not if the process ends before.
 */
aspen_status aspen_serve(aspen_handle node,
                         const char *service,
                         const char *method,
                         aspen_handler handler,
                         void *context,
                         aspen_release release,
                         aspen_handle *service_handle);

/**
 * Answers a call with JSON text. The call is over then, also if `response` is invalid: its caller gets an
 * error.
 *
 * Returns `ASPEN_CLOSED` if the call was answered before, or its caller gave up.
 */
aspen_status aspen_respond(aspen_handle call, const char *response);

/**
 * Answers a call with an error: a status such as `ASPEN_CALL_FAILED`, a stable word for programs or NULL, and
 * what failed and why.
 */
aspen_status aspen_refuse(aspen_handle call, int32_t status, const char *code, const char *message);

/**
 * Connects to a cluster. The handle is also a node for events and calls. End it with `aspen_close`.
 *
 * `ticket` names the cluster. If it is NULL, `ASPEN_TICKET` counts, or else the cluster of this
 * machine. `token` is an access token, for a cluster that requires tokens. If it is NULL, `ASPEN_TOKEN`
 * counts. Both are texts, or files with them that only you can read.
 */
aspen_status aspen_connect(const char *ticket, const char *token, aspen_handle *cluster);

/**
 * Reads the newest value of a key. Returns `ASPEN_NOT_FOUND` if it is absent. Free the entry with
 * `aspen_entry_free`.
 */
aspen_status aspen_get(aspen_handle cluster, const char *key, aspen_entry *found);

/**
 * Sets a key, for `ttl_ms` milliseconds, or forever if that is negative. `revision` may be NULL; it gets the
 * revision of the write.
 */
aspen_status aspen_set(aspen_handle cluster,
                       const char *key,
                       const void *value,
                       size_t value_len,
                       int64_t ttl_ms,
                       uint64_t *revision);

/**
 * Deletes a key. `was_there` may be NULL.
 */
aspen_status aspen_delete(aspen_handle cluster, const char *key, bool *was_there);

/**
 * Sets a key if it holds the expected value, or if it is absent and `expected` is NULL. `was_set` gets
 * whether it did.
 */
aspen_status aspen_compare_and_swap(aspen_handle cluster,
                                    const char *key,
                                    const void *expected,
                                    size_t expected_len,
                                    const void *value,
                                    size_t value_len,
                                    bool *was_set);

/**
 * Reads the entries whose keys have a prefix, in order, with `aspen_next_entry`. An empty prefix means all
 * keys.
 */
aspen_status aspen_scan(aspen_handle cluster, const char *prefix, aspen_handle *entries);

/**
 * Watches the keys with a prefix, with `aspen_next_entry`: from the revision `since` on, or from now on if
 * that is 0.
 */
aspen_status aspen_watch(aspen_handle cluster, const char *prefix, uint64_t since, aspen_handle *changes);

/**
 * Waits for the next entry of `aspen_scan` or the next change of `aspen_watch`, without end if `timeout_ms` is
 * negative. Free it with `aspen_entry_free`.
 *
 * Returns `ASPEN_END` after the last one, and `ASPEN_TIMED_OUT` if none came in time.
 */
aspen_status aspen_next_entry(aspen_handle entries, int64_t timeout_ms, aspen_entry *found);

/**
 * Frees what is in an entry, and sets it to zero. NULL is fine.
 */
void aspen_entry_free(aspen_entry *found);

/**
 * Waits for a lock, and renews it until `aspen_close` releases it. Waits without end if `timeout_ms` is
 * negative, and returns `ASPEN_TIMED_OUT` if another program still holds it then.
 *
 * If this program dies, others get the lock after `ttl_ms`, or after 15 seconds if that is negative.
 */
aspen_status aspen_lock(aspen_handle cluster,
                        const char *name,
                        int64_t ttl_ms,
                        int64_t timeout_ms,
                        aspen_handle *lock);

/**
 * Says whether a lock is still held. Returns `ASPEN_CONFLICT` if it is lost: another program may hold it then.
 */
aspen_status aspen_lock_check(aspen_handle lock);

/**
 * Does any operation of any object, such as `append` of a log. `sdk/vectors/surface.json` lists them.
 *
 * `arguments` is a JSON array; times are seconds. `result` may be NULL. Otherwise it gets JSON text: free it
 * with `aspen_text_free`. In it, an object is the number of its new handle, and bytes are a string, or an
 * array of numbers if they are not UTF-8. The operation is cancelled after `timeout_ms`, unless that is
 * negative.
 */
aspen_status aspen_do_json(aspen_handle object,
                           const char *operation,
                           const char *arguments,
                           int64_t timeout_ms,
                           char **result);

/**
 * Makes a queue for `aspen_begin`. End it with `aspen_free`, which cancels what it waits for.
 */
aspen_status aspen_queue(aspen_handle *queue);

/**
 * Begins any operation of any object. `arguments` is an encoded list; see "Every operation" at the top.
 *
 * Returns `ASPEN_OK` with the encoded result if it is there at once. Otherwise returns `ASPEN_PENDING`, and
 * `queue` gets the result under `number`, which no other pending operation of the queue may have. The object
 * 0 has the operations `start` and `connect`.
 */
aspen_status aspen_begin(aspen_handle queue,
                         uint64_t number,
                         aspen_handle object,
                         const char *operation,
                         const void *arguments,
                         size_t arguments_len,
                         aspen_bytes *result);

/**
 * Cancels a pending operation. Returns whether it did: if not, the queue has or had its result.
 */
bool aspen_cancel(aspen_handle queue, uint64_t number);

/**
 * Waits for messages of a queue: results of operations, and calls of functions. `messages` has one or
 * several, one after the other. Waits without end if `timeout_ms` is negative.
 */
aspen_status aspen_queue_next(aspen_handle queue, int64_t timeout_ms, aspen_bytes *messages);

/**
 * Answers a call of a queue with an encoded value. `aspen_refuse` answers with an error.
 */
aspen_status aspen_answer(aspen_handle call, const void *result, size_t result_len);

/**
 * Does any operation of any object, and waits for its encoded result. It is cancelled after `timeout_ms`,
 * unless that is negative. For arguments and objects see `aspen_begin`.
 */
aspen_status aspen_do(aspen_handle object,
                      const char *operation,
                      const void *arguments,
                      size_t arguments_len,
                      int64_t timeout_ms,
                      aspen_bytes *result);

#ifdef __cplusplus
}  // extern "C"
#endif  // __cplusplus

#endif  /* ASPEN_H */
