/* A chat without a server: chat NAME [ROOM]
 *
 *   cc chat.c -I../../sdk/c -L../../target/release -laspen -lpthread -o chat
 */
#include <aspen.h>

#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { MOST = 4096 };

/* Appends a text to JSON, in quotes. */
static char *quote(char *out, const char *text) {
    *out++ = '"';
    for (; *text; text++) {
        if (*text == '"' || *text == '\\') *out++ = '\\';
        if ((unsigned char)*text < ' ') out += sprintf(out, "\\u%04x", *text);
        else *out++ = *text;
    }
    *out++ = '"';
    return out;
}

/* Reads the text that a JSON object has under a name, which is in quotes. Returns whether it has one. */
static int read_text(const char *json, const char *name, char *out, const char *end) {
    const char *at = strstr(json, name);
    if (!at) return 0;
    at += strlen(name);
    at += strspn(at, ": ");
    if (*at++ != '"') return 0;
    for (; *at && *at != '"' && out + 4 < end; at++) {
        unsigned code;
        if (*at != '\\') {
            *out++ = *at;
        } else if (*++at == 'u' && sscanf(at + 1, "%4x", &code) == 1) {
            /* The programs of this chat write only control characters like this. */
            *out++ = code < ' ' ? ' ' : '?';
            at += 4;
        } else {
            *out++ = *at == 'n' || *at == 't' ? ' ' : *at;
        }
    }
    *out = 0;
    return 1;
}

static aspen_handle node, events;

static void *listen(void *identity) {
    aspen_event event;
    char from[MOST], text[MOST];
    while (aspen_next_event(events, -1, &event) == ASPEN_OK) {
        if (strcmp(event.publisher, identity) && read_text(event.data.data, "\"from\"", from, from + MOST)
            && read_text(event.data.data, "\"text\"", text, text + MOST)) {
            printf("%s: %s\n", from, text);
            fflush(stdout);
        }
        aspen_event_free(&event);
    }
    return NULL;
}

static void check(aspen_status status) {
    if (status == ASPEN_OK) return;
    fprintf(stderr, "%s. %s\n", aspen_last_error().message, aspen_last_error().hint);
    exit(1);
}

int main(int count, char **arguments) {
    if (count < 2) {
        fprintf(stderr, "usage: chat NAME [ROOM]\n");
        return 1;
    }
    char room[200], line[MOST], json[13 * MOST];
    snprintf(room, sizeof room, "chat/%s", count > 2 ? arguments[2] : "lobby");
    if (strlen(arguments[1]) >= MOST) return 1;

    char *identity;
    check(aspen_start(NULL, NULL, NULL, &node));
    check(aspen_identity(node, &identity));
    check(aspen_subscribe(node, room, &events));
    pthread_t listener;
    pthread_create(&listener, NULL, listen, identity);
    printf("%s is in the room\n", arguments[1]);
    fflush(stdout);

    while (fgets(line, sizeof line, stdin)) {
        line[strcspn(line, "\n")] = 0;
        char *end = quote(json + sprintf(json, "{\"from\":"), arguments[1]);
        end = quote(end + sprintf(end, ",\"text\":"), line);
        *end++ = '}';
        check(aspen_publish(node, room, json, end - json, NULL));
    }
    /* This ends the events, too. */
    check(aspen_close(node));
    pthread_join(listener, NULL);
    aspen_text_free(&identity);
}
