/* The C interface of the mesh. Generated from sdk/c/src by sdk/c/make-header: change the Rust code instead.
 *
 * Rules for all functions
 *
 * - They return a status: NET_OK, or a negative one that says what the program can do. `net_last_error` says
 *   more.
 * - Names and other texts are UTF-8 and end with NUL. Data has a length, and may be NULL if that is 0.
 * - Outputs are zero if a function fails. What a function returns in them belongs to the program, which frees
 *   it with `net_bytes_free`, `net_text_free`, `net_event_free` or `net_entry_free`. It is fine to free zero.
 * - Times are milliseconds. A negative time is no limit, unless a function says otherwise.
 * - A handle stands for an object until `net_close` or `net_free`. It is an error to use it later, and
 *   nothing else.
 * - All functions may be called on several threads at once, also with the same handle. They block only their
 *   own thread. `net_close` on another thread ends those that wait for the next item of a stream.
 * - A process that was forked after the first use needs `exec` before it can use the library.
 *
 * Every operation
 *
 * The functions with types cover events, calls with one response, keys and locks. `net_do` and `net_begin` do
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
 *   [2, function, call, arguments]            a function is called: answer with `net_answer` or `net_refuse`
 *   [3, call]                                 the caller has given up: no answer is needed
 *   [4, function]                             a function is not called any more
 */


#ifndef NET_MESH_H
#define NET_MESH_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/**
 * What a function returns. Failures are negative, and `net_last_error` says more about them.
 */
enum net_status
#if defined(__cplusplus) || __STDC_VERSION__ >= 202311L
  : int32_t
#endif // defined(__cplusplus) || __STDC_VERSION__ >= 202311L
 {
    /**
     * It is done.
     */
    NET_OK = 0,
    /**
     * A stream has ended.
     */
    NET_END = 1,
    /**
     * An operation continues, and its queue gets the result.
     */
    NET_PENDING = 2,
    /**
     * An argument is invalid: correct it.
     */
    NET_INVALID_ARGUMENT = -1,
    /**
     * What was named does not exist.
     */
    NET_NOT_FOUND = -2,
    /**
     * Another program uses or has changed it.
     */
    NET_CONFLICT = -3,
    /**
     * The program lacks a permission.
     */
    NET_DENIED = -4,
    /**
     * No answer came in time. The work may have been done.
     */
    NET_TIMED_OUT = -5,
    /**
     * The other side cannot be reached, or has too much to do: try again later.
     */
    NET_UNAVAILABLE = -6,
    /**
     * The service answered with an error of its own, which `code` names.
     */
    NET_CALL_FAILED = -7,
    /**
     * The node, the connection or the handle is closed.
     */
    NET_CLOSED = -8,
    /**
     * A fault of this library or of the system below it.
     */
    NET_INTERNAL = -9,
    /**
     * The server stopped or was lost during a call. The call may have run.
     */
    NET_INTERRUPTED = -10,
};
#ifndef __cplusplus
#if __STDC_VERSION__ >= 202311L
typedef enum net_status net_status;
#else
typedef int32_t net_status;
#endif // __STDC_VERSION__ >= 202311L
#endif // __cplusplus

/**
 * What happened to a key.
 */
enum net_change
#if defined(__cplusplus) || __STDC_VERSION__ >= 202311L
  : int32_t
#endif // defined(__cplusplus) || __STDC_VERSION__ >= 202311L
 {
    /**
     * The entry is a key that is there.
     */
    NET_SET = 0,
    /**
     * The program or another deleted it.
     */
    NET_DELETED = 1,
    /**
     * Its time to live is over.
     */
    NET_EXPIRED = 2,
    /**
     * Its lease has ended.
     */
    NET_REVOKED = 3,
};
#ifndef __cplusplus
#if __STDC_VERSION__ >= 202311L
typedef enum net_change net_change;
#else
typedef int32_t net_change;
#endif // __STDC_VERSION__ >= 202311L
#endif // __cplusplus

/**
 * Why a function failed. No text is NULL.
 */
typedef struct {
    /**
     * What the function returned.
     */
    net_status status;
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
} net_error;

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
} net_bytes;

/**
 * Stands for a node, a stream or another object. 0 is none. Any thread may use it, also several at once.
 */
typedef uint64_t net_handle;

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
    net_bytes data;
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
} net_event;

/**
 * Answers a call: `request` is JSON text, and `caller` the identity of the node that calls. Both are there
 * until the function returns.
 *
 * It runs on a thread of its own, and may block. It answers with `net_respond` or `net_refuse`, also later
 * and on other threads.
 */
typedef void (*net_handler)(void *context, net_handle call, const char *request, const char *caller);

/**
 * Frees the context of a handler.
 */
typedef void (*net_release)(void *context);

/**
 * A key of the cluster with its value, or a change of it.
 */
typedef struct {
    /**
     * What happened to the key, for `net_watch`; `NET_SET` otherwise.
     */
    net_change change;
    /**
     * The key.
     */
    char *key;
    /**
     * The value. Its `data` is NULL if the key is gone.
     */
    net_bytes value;
    /**
     * The revision that wrote this.
     */
    uint64_t revision;
} net_entry;

#ifdef __cplusplus
extern "C" {
#endif // __cplusplus

/**
 * Says why the last function that failed on this thread did so. The texts stay until the next failure on
 * this thread.
 */
net_error net_last_error(void);

/**
 * Frees bytes that the library returned, and sets the structure to zero. NULL is fine.
 */
void net_bytes_free(net_bytes *bytes);

/**
 * Frees a text that the library returned, and sets it to NULL: `net_text_free(&text)`.
 */
void net_text_free(char **text);

/**
 * Ends what a handle stands for, then frees the handle. Everything that waits for it ends.
 *
 * A node first delivers what was published, a lock is released, and a service stops. This takes 10 seconds
 * at most. The handle is free in any case, also if this returns an error.
 */
net_status net_close(net_handle handle);

/**
 * Frees a handle, and waits for nothing. What it stands for ends in the background, unless other objects
 * need it.
 *
 * Returns an error if the handle is free already.
 */
net_status net_free(net_handle handle);

/**
 * Joins the mesh of this machine, or starts one. All texts may be NULL.
 *
 * With a name in `identity`, the node has the same identity in each run; only one program at a time can use
 * it. `config_dir` is the folder with the mesh secret, instead of `~/.config/net`. With a folder in
 * `storage`, the node stores logs and blobs for the mesh there. End the node with `net_close`, which
 * delivers what was published.
 */
net_status net_start(const char *identity, const char *config_dir, const char *storage, net_handle *node);

/**
 * The node's identity, as other nodes see it. Free it with `net_text_free`.
 */
net_status net_identity(net_handle node, char **identity);

/**
 * Publishes an event. `subscribers` may be NULL; it gets how many subscribers the event goes to.
 *
 * The first event on a channel waits until the subscribers have joined: some tenths of a second, or two
 * seconds if no other program subscribes.
 */
net_status net_publish(net_handle node,
                       const char *channel,
                       const void *data,
                       size_t data_len,
                       uint64_t *subscribers);

/**
 * Subscribes to a channel, or to all channels below a name that ends with a slash. End it with `net_close`.
 */
net_status net_subscribe(net_handle node, const char *channel, net_handle *events);

/**
 * Waits for the next event, without end if `timeout_ms` is negative. Free the event with `net_event_free`.
 *
 * Returns `NET_END` after the last event, and `NET_TIMED_OUT` if none came in time.
 */
net_status net_next_event(net_handle events, int64_t timeout_ms, net_event *event);

/**
 * Frees what is in an event, and sets it to zero. NULL is fine.
 */
void net_event_free(net_event *event);

/**
 * Calls a method of a service, at any node that serves it. Request and response are JSON text; a request
 * that is NULL is `null`. Free the response with `net_text_free`.
 *
 * Returns `NET_TIMED_OUT` after `timeout_ms`, or after 30 seconds if that is negative.
 */
net_status net_call(net_handle node,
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
net_status net_serve(net_handle node,
                     const char *service,
                     const char *method,
                     net_handler handler,
                     void *context,
                     net_release release,
                     net_handle *service_handle);

/**
 * Answers a call with JSON text. The call is over then, also if `response` is invalid: its caller gets an
 * error.
 *
 * Returns `NET_CLOSED` if the call was answered before, or its caller gave up.
 */
net_status net_respond(net_handle call, const char *response);

/**
 * Answers a call with an error: a status such as `NET_CALL_FAILED`, a stable word for programs or NULL, and
 * what failed and why.
 */
net_status net_refuse(net_handle call, int32_t status, const char *code, const char *message);

/**
 * Connects to a cluster. End the connection with `net_close`.
 *
 * `ticket` names the cluster. If it is NULL, `ASPEN_TICKET` counts, or else the cluster of this
 * machine. `token` is an access token, for a cluster that requires tokens. If it is NULL, `ASPEN_TOKEN`
 * counts. Both are texts, or files with them that only you can read.
 */
net_status net_connect(const char *ticket, const char *token, net_handle *cluster);

/**
 * Reads the newest value of a key. Returns `NET_NOT_FOUND` if it is absent. Free the entry with
 * `net_entry_free`.
 */
net_status net_get(net_handle cluster, const char *key, net_entry *found);

/**
 * Sets a key, for `ttl_ms` milliseconds, or forever if that is negative. `revision` may be NULL; it gets the
 * revision of the write.
 */
net_status net_set(net_handle cluster,
                   const char *key,
                   const void *value,
                   size_t value_len,
                   int64_t ttl_ms,
                   uint64_t *revision);

/**
 * Deletes a key. `was_there` may be NULL.
 */
net_status net_delete(net_handle cluster, const char *key, bool *was_there);

/**
 * Sets a key if it holds the expected value, or if it is absent and `expected` is NULL. `was_set` gets
 * whether it did.
 */
net_status net_compare_and_swap(net_handle cluster,
                                const char *key,
                                const void *expected,
                                size_t expected_len,
                                const void *value,
                                size_t value_len,
                                bool *was_set);

/**
 * Reads the entries whose keys have a prefix, in order, with `net_next_entry`. An empty prefix means all keys.
 */
net_status net_scan(net_handle cluster, const char *prefix, net_handle *entries);

/**
 * Watches the keys with a prefix, with `net_next_entry`: from the revision `since` on, or from now on if
 * that is 0.
 */
net_status net_watch(net_handle cluster, const char *prefix, uint64_t since, net_handle *changes);

/**
 * Waits for the next entry of `net_scan` or the next change of `net_watch`, without end if `timeout_ms` is
 * negative. Free it with `net_entry_free`.
 *
 * Returns `NET_END` after the last one, and `NET_TIMED_OUT` if none came in time.
 */
net_status net_next_entry(net_handle entries, int64_t timeout_ms, net_entry *found);

/**
 * Frees what is in an entry, and sets it to zero. NULL is fine.
 */
void net_entry_free(net_entry *found);

/**
 * Waits for a lock, and renews it until `net_close` releases it. Waits without end if `timeout_ms` is
 * negative, and returns `NET_TIMED_OUT` if another program still holds it then.
 *
 * If this program dies, others get the lock after `ttl_ms`, or after 15 seconds if that is negative.
 */
net_status net_lock(net_handle cluster, const char *name, int64_t ttl_ms, int64_t timeout_ms, net_handle *lock);

/**
 * Says whether a lock is still held. Returns `NET_CONFLICT` if it is lost: another program may hold it then.
 */
net_status net_lock_check(net_handle lock);

/**
 * Makes a queue for `net_begin`. End it with `net_free`, which cancels what it waits for.
 */
net_status net_queue(net_handle *queue);

/**
 * Begins any operation of any object. `arguments` is an encoded list; see "Every operation" at the top.
 *
 * Returns `NET_OK` with the encoded result if it is there at once. Otherwise returns `NET_PENDING`, and
 * `queue` gets the result under `number`, which no other pending operation of the queue may have. The object
 * 0 has the operations `start` and `connect`.
 */
net_status net_begin(net_handle queue,
                     uint64_t number,
                     net_handle object,
                     const char *operation,
                     const void *arguments,
                     size_t arguments_len,
                     net_bytes *result);

/**
 * Cancels a pending operation. Returns whether it did: if not, the queue has or had its result.
 */
bool net_cancel(net_handle queue, uint64_t number);

/**
 * Waits for messages of a queue: results of operations, and calls of functions. `messages` has one or
 * several, one after the other. Waits without end if `timeout_ms` is negative.
 */
net_status net_queue_next(net_handle queue, int64_t timeout_ms, net_bytes *messages);

/**
 * Answers a call of a queue with an encoded value. `net_refuse` answers with an error.
 */
net_status net_answer(net_handle call, const void *result, size_t result_len);

/**
 * Does any operation of any object, and waits for its encoded result. It is cancelled after `timeout_ms`,
 * unless that is negative. For arguments and objects see `net_begin`.
 */
net_status net_do(net_handle object,
                  const char *operation,
                  const void *arguments,
                  size_t arguments_len,
                  int64_t timeout_ms,
                  net_bytes *result);

#ifdef __cplusplus
}  // extern "C"
#endif  // __cplusplus

#endif  /* NET_MESH_H */
