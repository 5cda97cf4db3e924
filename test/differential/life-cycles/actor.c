/*
 * The program of every generated container, probe and hook. It appends what it observes to the file `journal` in the
 * working directory, which all containers of a pod share with the test. The test directs it with files there:
 *
 *   NAME.exit    the container exits with the code in this file
 *   NAME.CHECK   the probe or hook CHECK fails, such as `main.readiness`
 *   release      containers that ignore SIGTERM stop doing so
 *
 * Usage: actor run NAME PORT ON_SIGTERM [EXIT_CODE_OF_ATTEMPT...]
 *        actor check NAME CHECK
 */
#include <fcntl.h>
#include <netinet/in.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

/* Exits and hooks take this long, so that the journal shows if the kubelet doesn't wait for them. */
#define LINGER_US 400000

static const char *name;
static volatile sig_atomic_t is_signaled;

static void on_signal(int number) { is_signaled = number; }

static const char *own_file(const char *suffix) {
  static char path[128];
  snprintf(path, sizeof path, "%s.%s", name, suffix);
  return path;
}

static int exists(const char *path) { return access(path, F_OK) == 0; }

static void record(const char *event) {
  int journal = open("journal", O_WRONLY | O_APPEND);
  dprintf(journal, "%s %s\n", name, event);
  close(journal);
}

static void finish(int code) {
  usleep(LINGER_US);
  dprintf(open("/dev/termination-log", O_WRONLY), "exit %d", code);
  record("exit");
  exit(code);
}

/* Returns true if the probe or hook passes. A hook fails only once, so that every pod settles. */
static int check(const char *kind) {
  if (strcmp(kind, "postStart") != 0 && strcmp(kind, "preStop") != 0) return !exists(own_file(kind));
  while (!exists("/started")) usleep(20000);
  usleep(LINGER_US);
  record(kind);
  return unlink(own_file(kind)) != 0;
}

static void answer(int client) {
  char request[1024] = "", kind[32];
  if (read(client, request, sizeof request - 1) > 0 && sscanf(request, "GET /%31s", kind) == 1)
    dprintf(client, "HTTP/1.0 %d -\r\nContent-Length: 0\r\n\r\n", check(kind) ? 200 : 500);
  close(client);
}

static int listen_on(int port) {
  int server = socket(AF_INET, SOCK_STREAM, 0), on = 1;
  struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(port)};
  setsockopt(server, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
  if (bind(server, (struct sockaddr *)&address, sizeof address) != 0 || listen(server, 16) != 0) finish(99);
  return server;
}

/* Returns the number of earlier starts of this container. */
static int count_attempt(void) {
  int file = open(own_file("attempts"), O_WRONLY | O_APPEND | O_CREAT, 0666);
  dprintf(file, ".");
  return lseek(file, 0, SEEK_CUR) - 1;
}

int main(int count, char **args) {
  name = args[2];
  if (strcmp(args[1], "check") == 0) return !check(args[3]);
  signal(SIGTERM, on_signal);
  signal(SIGPIPE, SIG_IGN);
  int attempt = count_attempt(), is_stopping = 0, code;
  unlink(own_file("exit"));
  unlink(own_file("liveness"));
  if (attempt > 0) unlink(own_file("startup"));
  struct pollfd server = {.fd = listen_on(atoi(args[3])), .events = POLLIN};
  record("start");
  creat("/started", 0666);
  if (5 + attempt < count) finish(atoi(args[5 + attempt]));
  for (;;) {
    if (is_signaled && !is_stopping) {
      is_stopping = 1;
      record("SIGTERM");
    }
    if (is_stopping && (strcmp(args[4], "ignore") != 0 || exists("release"))) finish(atoi(args[4]));
    FILE *order = fopen(own_file("exit"), "r");
    if (order && fscanf(order, "%d", &code) == 1) finish(code);
    if (order) fclose(order);
    if (poll(&server, 1, 500) > 0) answer(accept(server.fd, NULL, NULL));
  }
}
