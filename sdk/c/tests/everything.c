/* Does everything that the header offers, then misuses it. Prints each failure, and fails if there is one. */
#include "net_mesh.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

static atomic_int failures;

static void fail(int line, const char *what) {
    net_error error = net_last_error();
    printf("line %d: %s (last error %d: %s)\n", line, what, error.status, error.message);
    failures++;
}

#define CHECK(condition) ((condition) ? (void)0 : fail(__LINE__, #condition))
#define OK(call) CHECK((call) == NET_OK)
/* The call fails with this status, and the last error says why. */
#define FAILS(expected, call) \
    CHECK((call) == (expected) && net_last_error().status == (expected) && *net_last_error().message)

/* Waits for something that works have an end. */
enum { WAIT_TIMEOUT = 30000 };

static net_status publish(net_handle node, const char *channel, const char *text) {
    return net_publish(node, channel, text, strlen(text), NULL);
}

static void *close_soon(void *handle) {
    usleep(50 * 1000);
    OK(net_close(*(net_handle *)handle));
    return NULL;
}

static void events(net_handle a, net_handle b) {
    net_handle stream;
    net_event event;
    uint64_t subscribers;
    char *identity;
    OK(net_identity(a, &identity));
    CHECK(strlen(identity) == 64);
    OK(net_subscribe(b, "news/", &stream));
    FAILS(NET_TIMED_OUT, net_next_event(stream, 0, &event));
    FAILS(NET_TIMED_OUT, net_next_event(stream, 20, &event));
    OK(net_publish(a, "news/today", "warm", 4, &subscribers));
    CHECK(subscribers == 1);
    OK(net_publish(a, "news/today", NULL, 0, NULL));
    OK(net_next_event(stream, WAIT_TIMEOUT, &event));
    CHECK(!strcmp(event.channel, "news/today") && !strcmp(event.data.data, "warm") && event.data.len == 4);
    CHECK(!strcmp(event.publisher, identity) && event.sequence == 0 && event.lost == 0);
    net_event_free(&event);
    net_event_free(&event);
    CHECK(!event.channel && !event.data.data);
    OK(net_next_event(stream, WAIT_TIMEOUT, &event));
    CHECK(event.data.data && event.data.len == 0 && event.sequence == 1);
    net_event_free(&event);
    net_text_free(&identity);

    /* A reader that waits without end is ended by another thread. */
    pthread_t thread;
    pthread_create(&thread, NULL, close_soon, &stream);
    CHECK(net_next_event(stream, -1, &event) == NET_END);
    pthread_join(thread, NULL);
    FAILS(NET_CLOSED, net_next_event(stream, -1, &event));
    FAILS(NET_CLOSED, net_close(stream));
}

static net_handle server;
static atomic_int released;

static void release(void *context) {
    CHECK(!strcmp(context, "context"));
    released++;
}

static void greet(void *context, net_handle call, const char *request, const char *caller) {
    CHECK(!strcmp(context, "context") && strlen(caller) == 64);
    if (!strcmp(request, "null")) {
        OK(net_refuse(call, NET_CALL_FAILED, "no_name", "whom shall I greet?"));
    } else if (!strcmp(request, "1")) {
        /* A handler may use the library, and wait. */
        char *identity;
        OK(net_identity(server, &identity));
        net_text_free(&identity);
        net_handle stream;
        net_event event;
        OK(net_subscribe(server, "quiet", &stream));
        FAILS(NET_TIMED_OUT, net_next_event(stream, 10, &event));
        OK(net_close(stream));
        FAILS(NET_INVALID_ARGUMENT, net_respond(call, "{"));
    } else if (strcmp(request, "2")) {
        OK(net_respond(call, request));
    }
    if (strcmp(request, "2")) FAILS(NET_CLOSED, net_respond(call, "null"));
}

static void calls(net_handle a, net_handle b) {
    net_handle service;
    char *response;
    server = a;
    OK(net_serve(a, "greeter", "hello", greet, "context", release, &service));
    OK(net_call(b, "greeter", "hello", "{\"name\":\"Ann\"}", -1, &response));
    CHECK(!strcmp(response, "{\"name\":\"Ann\"}"));
    net_text_free(&response);
    net_text_free(&response);
    FAILS(NET_CALL_FAILED, net_call(b, "greeter", "hello", NULL, -1, &response));
    CHECK(!strcmp(net_last_error().code, "no_name") && !response);
    CHECK(!strcmp(net_last_error().message, "greeter.hello: whom shall I greet?"));
    CHECK(net_call(b, "greeter", "hello", "1", -1, &response) < 0);
    FAILS(NET_TIMED_OUT, net_call(b, "greeter", "hello", "2", 100, &response));
    FAILS(NET_INVALID_ARGUMENT, net_call(b, "greeter", "hello", "{", -1, &response));
    OK(net_close(service));
    for (int i = 0; i < 100 && !released; i++) usleep(50 * 1000);
    CHECK(released == 1);
    FAILS(NET_NOT_FOUND, net_call(b, "nobody", "hello", NULL, 50, &response));
    CHECK(*net_last_error().hint);
}

static int holds(net_handle cluster, const char *key, const char *value) {
    net_entry entry;
    if (net_get(cluster, key, &entry) != NET_OK) return 0;
    int same = !strcmp(entry.key, key) && !strcmp(entry.value.data, value);
    net_entry_free(&entry);
    net_entry_free(&entry);
    return same;
}

static void keys(void) {
    net_handle cluster, entries, changes, lock, other;
    net_entry entry;
    uint64_t revision;
    bool did;
    OK(net_connect(NULL, NULL, &cluster));
    FAILS(NET_NOT_FOUND, net_get(cluster, "c/a", &entry));
    OK(net_set(cluster, "c/a", "1", 1, -1, &revision));
    OK(net_set(cluster, "c/b", "2", 1, 60000, NULL));
    CHECK(revision > 0 && holds(cluster, "c/a", "1"));
    OK(net_compare_and_swap(cluster, "c/a", NULL, 0, "3", 1, &did));
    CHECK(!did);
    OK(net_compare_and_swap(cluster, "c/a", "1", 1, "3", 1, &did));
    CHECK(did && holds(cluster, "c/a", "3"));

    OK(net_scan(cluster, "c/", &entries));
    OK(net_next_entry(entries, WAIT_TIMEOUT, &entry));
    CHECK(!strcmp(entry.key, "c/a") && entry.change == NET_SET);
    net_entry_free(&entry);
    OK(net_next_entry(entries, WAIT_TIMEOUT, &entry));
    net_entry_free(&entry);
    CHECK(net_next_entry(entries, WAIT_TIMEOUT, &entry) == NET_END);
    OK(net_free(entries));

    OK(net_watch(cluster, "c/", revision, &changes));
    OK(net_next_entry(changes, WAIT_TIMEOUT, &entry));
    CHECK(!strcmp(entry.value.data, "1") && entry.revision == revision);
    net_entry_free(&entry);
    OK(net_close(changes));
    OK(net_watch(cluster, "c/", 0, &changes));
    FAILS(NET_TIMED_OUT, net_next_entry(changes, 50, &entry));
    OK(net_delete(cluster, "c/a", &did));
    CHECK(did);
    OK(net_next_entry(changes, WAIT_TIMEOUT, &entry));
    CHECK(entry.change == NET_DELETED && !entry.value.data && !strcmp(entry.key, "c/a"));
    net_entry_free(&entry);
    OK(net_delete(cluster, "c/a", &did));
    CHECK(!did);
    OK(net_delete(cluster, "c/b", NULL));

    OK(net_lock(cluster, "deploy", -1, -1, &lock));
    OK(net_lock_check(lock));
    FAILS(NET_TIMED_OUT, net_lock(cluster, "deploy", -1, 0, &other));
    OK(net_close(lock));
    FAILS(NET_CLOSED, net_lock_check(lock));
    OK(net_lock(cluster, "deploy", 5000, WAIT_TIMEOUT, &lock));
    OK(net_close(lock));
    OK(net_close(cluster));
    FAILS(NET_CLOSED, net_get(cluster, "c/a", &entry));
    CHECK(net_next_entry(changes, WAIT_TIMEOUT, &entry) == NET_END);
    OK(net_close(changes));
}

/* Everything else goes by name, with encoded arguments. */
static void operations(net_handle a, net_handle b) {
    net_handle queue;
    net_bytes result;
    OK(net_do(a, "identity", NULL, 0, -1, &result));
    CHECK(result.len == 66 && (unsigned char)result.data[0] == 0xd9);
    net_bytes_free(&result);
    net_bytes_free(&result);
    OK(net_queue(&queue));
    OK(net_begin(queue, 1, a, "identity", NULL, 0, &result));
    net_bytes_free(&result);
    FAILS(NET_TIMED_OUT, net_queue_next(queue, 0, &result));
    /* A call of a method without a server waits for a while: ["nobody", "hello", "null"]. */
    const char nobody[] = "\x93\xa6nobody\xa5hello\xa4null";
    CHECK(net_begin(queue, 2, b, "call", nobody, sizeof nobody - 1, &result) == NET_PENDING);
    FAILS(NET_INVALID_ARGUMENT, net_begin(queue, 2, b, "call", nobody, sizeof nobody - 1, &result));
    CHECK(net_cancel(queue, 2));
    CHECK(!net_cancel(queue, 2));
    FAILS(NET_TIMED_OUT, net_queue_next(queue, 50, &result));

    /* ["math", [["double", "unary", function 7]]] */
    const char serve[] = "\x92\xa4math\x91\x93\xa6""double\xa5unary\xd7\x03\0\0\0\0\0\0\0\x07";
    const char call[] = "\x93\xa4math\xa6""double\xa2""21";
    FAILS(NET_INVALID_ARGUMENT, net_do(a, "serve", serve, sizeof serve - 1, -1, &result));
    OK(net_begin(queue, 3, a, "serve", serve, sizeof serve - 1, &result));
    /* An object: extension 2, with a handle of 8 bytes and its class. */
    CHECK(result.len == 18 && !memcmp(result.data, "\xc7\x0f\x02", 3) && !strcmp(result.data + 11, "Service"));
    net_bytes_free(&result);
    CHECK(net_begin(queue, 4, b, "call", call, sizeof call - 1, &result) == NET_PENDING);
    OK(net_queue_next(queue, WAIT_TIMEOUT, &result));
    /* [2, 7, handle of the call, [request, caller]]: the handle is a small number, or has 8 bytes. */
    CHECK(!memcmp(result.data, "\x94\x02\x07", 3));
    net_handle handle = (unsigned char)result.data[3];
    if (handle == 0xd3) {
        handle = 0;
        for (int i = 4; i < 12; i++) handle = handle << 8 | (unsigned char)result.data[i];
    }
    net_bytes_free(&result);
    OK(net_answer(handle, "\xa2""42", 3));
    FAILS(NET_CLOSED, net_answer(handle, "\xa2""42", 3));
    OK(net_queue_next(queue, WAIT_TIMEOUT, &result));
    /* [0, 4, JSON "42"] */
    CHECK(result.len == 8 && !memcmp(result.data, "\x93\x00\x04\xc7\x02\x01""42", 8));
    net_bytes_free(&result);
    /* The queue ends with work under way. */
    CHECK(net_begin(queue, 5, b, "call", nobody, sizeof nobody - 1, &result) == NET_PENDING);
    OK(net_free(queue));
    FAILS(NET_CLOSED, net_queue_next(queue, -1, &result));
}

static void misuse(net_handle node) {
    net_handle handle = 7;
    net_event event;
    net_bytes result;
    char *text = (char *)1;
    char bad[] = "\xff";
    FAILS(NET_INVALID_ARGUMENT, net_subscribe(node, NULL, &handle));
    CHECK(handle == 0);
    FAILS(NET_INVALID_ARGUMENT, net_subscribe(node, "a", NULL));
    FAILS(NET_INVALID_ARGUMENT, net_subscribe(node, bad, &handle));
    FAILS(NET_INVALID_ARGUMENT, net_subscribe(node, "two words", &handle));
    FAILS(NET_INVALID_ARGUMENT, net_publish(node, "a", NULL, 5, NULL));
    FAILS(NET_INVALID_ARGUMENT, net_publish(node, "a", "", (size_t)-1, NULL));
    FAILS(NET_INVALID_ARGUMENT, net_serve(node, "a", "b", NULL, NULL, NULL, &handle));
    FAILS(NET_INVALID_ARGUMENT, net_identity(0, &text));
    CHECK(!text);
    FAILS(NET_CLOSED, net_identity(1234567, &text));
    FAILS(NET_INVALID_ARGUMENT, net_next_event(node, 0, &event));
    FAILS(NET_INVALID_ARGUMENT, net_get(node, "a", (net_entry *)&(net_entry){0}));
    FAILS(NET_INVALID_ARGUMENT, net_do(node, "fly", NULL, 0, -1, &result));
    FAILS(NET_INVALID_ARGUMENT, net_queue_next(node, 0, &result));
    FAILS(NET_INVALID_ARGUMENT, net_respond(node, "1"));
    FAILS(NET_CLOSED, net_free(1234567));
    /* Arguments that are cut off or wrong are errors, whatever they are. */
    const char whole[] = "\x93\xa1""a\x91\xc4\x01x\xd7\x02\0\0\0\0\0\0\0\0";
    for (size_t length = 1; length < sizeof whole - 1; length++)
        FAILS(NET_INVALID_ARGUMENT, net_do(node, "publish_many", whole, length, -1, &result));
    for (int first = 0; first < 256; first++) {
        char data[12] = {(char)first};
        for (int fill = 0; fill < 256; fill += 51) {
            memset(data + 1, fill, sizeof data - 1);
            CHECK(net_do(node, "publish", data, sizeof data, 0, &result) < 0);
        }
    }
    net_event_free(NULL);
    net_entry_free(NULL);
    net_bytes_free(NULL);
    net_text_free(NULL);
}

static void *other_thread(void *unused) {
    /* Each thread has its own last error. */
    CHECK(net_last_error().status == NET_OK && !*net_last_error().message);
    return unused;
}

int main(void) {
    net_handle a, b, stream;
    net_event event;
    CHECK(net_last_error().status == NET_OK);
    OK(net_start(NULL, NULL, NULL, &a));
    OK(net_start(NULL, NULL, NULL, &b));
    events(a, b);
    calls(a, b);
    keys();
    operations(a, b);
    misuse(a);
    pthread_t thread;
    pthread_create(&thread, NULL, other_thread, NULL);
    pthread_join(thread, NULL);

    OK(net_subscribe(a, "news/", &stream));
    OK(net_close(a));
    FAILS(NET_CLOSED, net_close(a));
    FAILS(NET_CLOSED, net_free(a));
    FAILS(NET_CLOSED, publish(a, "news/today", "late"));
    CHECK(net_next_event(stream, WAIT_TIMEOUT, &event) == NET_END);
    /* The process ends with a node that is open, and with a stream. */
    OK(net_subscribe(b, "news/", &stream));
    printf("%d failures\n", failures);
    return failures != 0;
}
