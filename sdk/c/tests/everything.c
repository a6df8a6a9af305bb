/* Does everything that the header offers, then misuses it. Prints each failure, and fails if there is one. */
#include "aspen.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

static atomic_int failures;

static void fail(int line, const char *what) {
    aspen_error error = aspen_last_error();
    fprintf(stderr, "line %d: %s (last error %d: %s)\n", line, what, error.status, error.message);
    failures++;
}

#define CHECK(condition) ((condition) ? (void)0 : fail(__LINE__, #condition))
#define OK(call) CHECK((call) == ASPEN_OK)
/* The call fails with this status, and the last error says why. */
#define FAILS(expected, call) \
    CHECK((call) == (expected) && aspen_last_error().status == (expected) && *aspen_last_error().message)

/* Waits for something that works have an end. */
enum { WAIT_TIMEOUT = 30000 };

static aspen_status publish(aspen_handle node, const char *channel, const char *text) {
    return aspen_publish(node, channel, text, strlen(text), NULL);
}

static void *close_soon(void *handle) {
    usleep(50 * 1000);
    OK(aspen_close(*(aspen_handle *)handle));
    return NULL;
}

static void events(aspen_handle a, aspen_handle b) {
    aspen_handle stream;
    aspen_event event;
    uint64_t subscribers;
    char *identity;
    OK(aspen_identity(a, &identity));
    CHECK(strlen(identity) == 64);
    OK(aspen_subscribe(b, "news/", &stream));
    FAILS(ASPEN_TIMED_OUT, aspen_next_event(stream, 0, &event));
    FAILS(ASPEN_TIMED_OUT, aspen_next_event(stream, 20, &event));
    OK(aspen_publish(a, "news/today", "warm", 4, &subscribers));
    CHECK(subscribers <= 1);
    OK(aspen_publish(a, "news/today", NULL, 0, NULL));
    OK(aspen_next_event(stream, WAIT_TIMEOUT, &event));
    CHECK(!strcmp(event.channel, "news/today") && !strcmp(event.data.data, "warm") && event.data.len == 4);
    CHECK(!strcmp(event.publisher, identity) && event.sequence == 0 && event.lost == 0);
    aspen_event_free(&event);
    aspen_event_free(&event);
    CHECK(!event.channel && !event.data.data);
    OK(aspen_next_event(stream, WAIT_TIMEOUT, &event));
    CHECK(event.data.data && event.data.len == 0 && event.sequence == 1);
    aspen_event_free(&event);
    aspen_text_free(&identity);

    /* A reader that waits without end is ended by another thread. */
    pthread_t thread;
    pthread_create(&thread, NULL, close_soon, &stream);
    CHECK(aspen_next_event(stream, -1, &event) == ASPEN_END);
    pthread_join(thread, NULL);
    FAILS(ASPEN_CLOSED, aspen_next_event(stream, -1, &event));
    FAILS(ASPEN_CLOSED, aspen_close(stream));
}

static aspen_handle server;
static atomic_int released;

static void release(void *context) {
    CHECK(!strcmp(context, "context"));
    released++;
}

static void greet(void *context, aspen_handle call, const char *request, const char *caller) {
    CHECK(!strcmp(context, "context") && strlen(caller) == 64);
    if (!strcmp(request, "null")) {
        OK(aspen_refuse(call, ASPEN_CALL_FAILED, "no_name", "whom shall I greet?"));
    } else if (!strcmp(request, "1")) {
        /* A handler may use the library, and wait. */
        char *identity;
        OK(aspen_identity(server, &identity));
        aspen_text_free(&identity);
        aspen_handle stream;
        aspen_event event;
        OK(aspen_subscribe(server, "quiet", &stream));
        FAILS(ASPEN_TIMED_OUT, aspen_next_event(stream, 10, &event));
        OK(aspen_close(stream));
        FAILS(ASPEN_INVALID_ARGUMENT, aspen_respond(call, "{"));
    } else if (strcmp(request, "2")) {
        OK(aspen_respond(call, request));
    }
    if (strcmp(request, "2")) FAILS(ASPEN_CLOSED, aspen_respond(call, "null"));
}

static void calls(aspen_handle a, aspen_handle b) {
    aspen_handle service;
    char *response;
    server = a;
    OK(aspen_serve(a, "greeter", "hello", greet, "context", release, &service));
    OK(aspen_call(b, "greeter", "hello", "{\"name\":\"Ann\"}", -1, &response));
    CHECK(!strcmp(response, "{\"name\":\"Ann\"}"));
    aspen_text_free(&response);
    aspen_text_free(&response);
    FAILS(ASPEN_CALL_FAILED, aspen_call(b, "greeter", "hello", NULL, -1, &response));
    CHECK(!strcmp(aspen_last_error().code, "no_name") && !response);
    CHECK(!strcmp(aspen_last_error().message, "greeter.hello: whom shall I greet?"));
    CHECK(aspen_call(b, "greeter", "hello", "1", -1, &response) < 0);
    FAILS(ASPEN_TIMED_OUT, aspen_call(b, "greeter", "hello", "2", 100, &response));
    FAILS(ASPEN_INVALID_ARGUMENT, aspen_call(b, "greeter", "hello", "{", -1, &response));
    OK(aspen_close(service));
    for (int i = 0; i < 100 && !released; i++) usleep(50 * 1000);
    CHECK(released == 1);
    FAILS(ASPEN_NOT_FOUND, aspen_call(b, "nobody", "hello", NULL, 50, &response));
    CHECK(*aspen_last_error().hint);
}

static int holds(aspen_handle cluster, const char *key, const char *value) {
    aspen_entry entry;
    if (aspen_get(cluster, key, &entry) != ASPEN_OK) return 0;
    int same = !strcmp(entry.key, key) && !strcmp(entry.value.data, value);
    aspen_entry_free(&entry);
    aspen_entry_free(&entry);
    return same;
}

static void keys(void) {
    aspen_handle cluster, entries, changes, lock, other;
    aspen_entry entry;
    uint64_t revision;
    bool did;
    OK(aspen_connect(NULL, NULL, &cluster));
    FAILS(ASPEN_NOT_FOUND, aspen_get(cluster, "c/a", &entry));
    OK(aspen_set(cluster, "c/a", "1", 1, -1, &revision));
    OK(aspen_set(cluster, "c/b", "2", 1, 60000, NULL));
    CHECK(revision > 0 && holds(cluster, "c/a", "1"));
    OK(aspen_compare_and_swap(cluster, "c/a", NULL, 0, "3", 1, &did));
    CHECK(!did);
    OK(aspen_compare_and_swap(cluster, "c/a", "1", 1, "3", 1, &did));
    CHECK(did && holds(cluster, "c/a", "3"));

    OK(aspen_scan(cluster, "c/", &entries));
    OK(aspen_next_entry(entries, WAIT_TIMEOUT, &entry));
    CHECK(!strcmp(entry.key, "c/a") && entry.change == ASPEN_SET);
    aspen_entry_free(&entry);
    OK(aspen_next_entry(entries, WAIT_TIMEOUT, &entry));
    aspen_entry_free(&entry);
    CHECK(aspen_next_entry(entries, WAIT_TIMEOUT, &entry) == ASPEN_END);
    OK(aspen_free(entries));

    OK(aspen_watch(cluster, "c/", revision, &changes));
    OK(aspen_next_entry(changes, WAIT_TIMEOUT, &entry));
    CHECK(!strcmp(entry.value.data, "1") && entry.revision == revision);
    aspen_entry_free(&entry);
    OK(aspen_close(changes));
    OK(aspen_watch(cluster, "c/", 0, &changes));
    FAILS(ASPEN_TIMED_OUT, aspen_next_entry(changes, 50, &entry));
    OK(aspen_delete(cluster, "c/a", &did));
    CHECK(did);
    OK(aspen_next_entry(changes, WAIT_TIMEOUT, &entry));
    CHECK(entry.change == ASPEN_DELETED && !entry.value.data && !strcmp(entry.key, "c/a"));
    aspen_entry_free(&entry);
    OK(aspen_delete(cluster, "c/a", &did));
    CHECK(!did);
    OK(aspen_delete(cluster, "c/b", NULL));

    OK(aspen_lock(cluster, "deploy", -1, -1, &lock));
    OK(aspen_lock_check(lock));
    FAILS(ASPEN_TIMED_OUT, aspen_lock(cluster, "deploy", -1, 0, &other));
    OK(aspen_close(lock));
    FAILS(ASPEN_CLOSED, aspen_lock_check(lock));
    OK(aspen_lock(cluster, "deploy", 5000, WAIT_TIMEOUT, &lock));
    OK(aspen_close(lock));
    OK(aspen_close(cluster));
    FAILS(ASPEN_CLOSED, aspen_get(cluster, "c/a", &entry));
    CHECK(aspen_next_entry(changes, WAIT_TIMEOUT, &entry) == ASPEN_END);
    OK(aspen_close(changes));
}

/* Everything else goes by name, with encoded arguments. */
static void operations(aspen_handle a, aspen_handle b) {
    aspen_handle queue;
    aspen_bytes result;
    OK(aspen_do(a, "identity", NULL, 0, -1, &result));
    CHECK(result.len == 66 && (unsigned char)result.data[0] == 0xd9);
    aspen_bytes_free(&result);
    aspen_bytes_free(&result);
    OK(aspen_queue(&queue));
    OK(aspen_begin(queue, 1, a, "identity", NULL, 0, &result));
    aspen_bytes_free(&result);
    FAILS(ASPEN_TIMED_OUT, aspen_queue_next(queue, 0, &result));
    /* A call of a method without a server waits for a while: ["nobody", "hello", "null"]. */
    const char nobody[] = "\x93\xa6nobody\xa5hello\xa4null";
    CHECK(aspen_begin(queue, 2, b, "call", nobody, sizeof nobody - 1, &result) == ASPEN_PENDING);
    FAILS(ASPEN_INVALID_ARGUMENT, aspen_begin(queue, 2, b, "call", nobody, sizeof nobody - 1, &result));
    CHECK(aspen_cancel(queue, 2));
    CHECK(!aspen_cancel(queue, 2));
    FAILS(ASPEN_TIMED_OUT, aspen_queue_next(queue, 50, &result));

    /* ["math", [["double", "unary", function 7]]] */
    const char serve[] = "\x92\xa4math\x91\x93\xa6""double\xa5unary\xd7\x03\0\0\0\0\0\0\0\x07";
    const char call[] = "\x93\xa4math\xa6""double\xa2""21";
    FAILS(ASPEN_INVALID_ARGUMENT, aspen_do(a, "serve", serve, sizeof serve - 1, -1, &result));
    OK(aspen_begin(queue, 3, a, "serve", serve, sizeof serve - 1, &result));
    /* An object: extension 2, with a handle of 8 bytes and its class. */
    CHECK(result.len == 18 && !memcmp(result.data, "\xc7\x0f\x02", 3) && !strcmp(result.data + 11, "Service"));
    aspen_bytes_free(&result);
    CHECK(aspen_begin(queue, 4, b, "call", call, sizeof call - 1, &result) == ASPEN_PENDING);
    OK(aspen_queue_next(queue, WAIT_TIMEOUT, &result));
    /* [2, 7, handle of the call, [request, caller]]: the handle is a small number, or has 8 bytes. */
    CHECK(!memcmp(result.data, "\x94\x02\x07", 3));
    aspen_handle handle = (unsigned char)result.data[3];
    if (handle == 0xd3) {
        handle = 0;
        for (int i = 4; i < 12; i++) handle = handle << 8 | (unsigned char)result.data[i];
    }
    aspen_bytes_free(&result);
    OK(aspen_answer(handle, "\xa2""42", 3));
    FAILS(ASPEN_CLOSED, aspen_answer(handle, "\xa2""42", 3));
    OK(aspen_queue_next(queue, WAIT_TIMEOUT, &result));
    /* [0, 4, JSON "42"] */
    CHECK(result.len == 8 && !memcmp(result.data, "\x93\x00\x04\xc7\x02\x01""42", 8));
    aspen_bytes_free(&result);
    /* The queue ends with work under way. */
    CHECK(aspen_begin(queue, 5, b, "call", nobody, sizeof nobody - 1, &result) == ASPEN_PENDING);
    OK(aspen_free(queue));
    FAILS(ASPEN_CLOSED, aspen_queue_next(queue, -1, &result));
}

static void misuse(aspen_handle node) {
    aspen_handle handle = 7;
    aspen_event event;
    aspen_bytes result;
    char *text = (char *)1;
    char bad[] = "\xff";
    FAILS(ASPEN_INVALID_ARGUMENT, aspen_subscribe(node, NULL, &handle));
    CHECK(handle == 0);
    FAILS(ASPEN_INVALID_ARGUMENT, aspen_subscribe(node, "a", NULL));
    FAILS(ASPEN_INVALID_ARGUMENT, aspen_subscribe(node, bad, &handle));
    FAILS(ASPEN_INVALID_ARGUMENT, aspen_subscribe(node, "two words", &handle));
    FAILS(ASPEN_INVALID_ARGUMENT, aspen_publish(node, "a", NULL, 5, NULL));
    FAILS(ASPEN_INVALID_ARGUMENT, aspen_publish(node, "a", "", (size_t)-1, NULL));
    FAILS(ASPEN_INVALID_ARGUMENT, aspen_serve(node, "a", "b", NULL, NULL, NULL, &handle));
    FAILS(ASPEN_INVALID_ARGUMENT, aspen_identity(0, &text));
    CHECK(!text);
    FAILS(ASPEN_CLOSED, aspen_identity(1234567, &text));
    FAILS(ASPEN_INVALID_ARGUMENT, aspen_next_event(node, 0, &event));
    FAILS(ASPEN_UNAVAILABLE, aspen_get(node, "a", (aspen_entry *)&(aspen_entry){0}));
    FAILS(ASPEN_INVALID_ARGUMENT, aspen_do(node, "fly", NULL, 0, -1, &result));
    FAILS(ASPEN_INVALID_ARGUMENT, aspen_queue_next(node, 0, &result));
    FAILS(ASPEN_INVALID_ARGUMENT, aspen_respond(node, "1"));
    FAILS(ASPEN_CLOSED, aspen_free(1234567));
    /* Arguments that are cut off or wrong are errors, whatever they are. */
    const char whole[] = "\x93\xa1""a\x91\xc4\x01x\xd7\x02\0\0\0\0\0\0\0\0";
    for (size_t length = 1; length < sizeof whole - 1; length++)
        FAILS(ASPEN_INVALID_ARGUMENT, aspen_do(node, "publish_many", whole, length, -1, &result));
    for (int first = 0; first < 256; first++) {
        char data[12] = {(char)first};
        for (int fill = 0; fill < 256; fill += 51) {
            memset(data + 1, fill, sizeof data - 1);
            CHECK(aspen_do(node, "publish", data, sizeof data, 0, &result) < 0);
        }
    }
    aspen_event_free(NULL);
    aspen_entry_free(NULL);
    aspen_bytes_free(NULL);
    aspen_text_free(NULL);
}

static void *other_thread(void *unused) {
    /* Each thread has its own last error. */
    CHECK(aspen_last_error().status == ASPEN_OK && !*aspen_last_error().message);
    return unused;
}

int main(void) {
    aspen_handle a, b, stream;
    aspen_event event;
    CHECK(aspen_last_error().status == ASPEN_OK);
    OK(aspen_start(NULL, NULL, NULL, &a));
    OK(aspen_start(NULL, NULL, NULL, &b));
    events(a, b);
    calls(a, b);
    keys();
    operations(a, b);
    misuse(a);
    pthread_t thread;
    pthread_create(&thread, NULL, other_thread, NULL);
    pthread_join(thread, NULL);

    OK(aspen_subscribe(a, "quiet/", &stream));
    OK(aspen_close(a));
    FAILS(ASPEN_CLOSED, aspen_close(a));
    FAILS(ASPEN_CLOSED, aspen_free(a));
    FAILS(ASPEN_CLOSED, publish(a, "news/today", "late"));
    CHECK(aspen_next_event(stream, WAIT_TIMEOUT, &event) == ASPEN_END);
    /* The process ends with a node that is open, and with a stream. */
    OK(aspen_subscribe(b, "news/", &stream));
    printf("%d failures\n", failures);
    return failures != 0;
}
