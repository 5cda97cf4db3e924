/**
 * The entry point of the worker thread that opens, writes and syncs the log's files. `file-requests.ts` starts the
 * thread.
 *
 * The thread reports that it has started, and then answers requests one at a time, in order. Between requests it sleeps
 * on a counter (the _bell_) in a shared-memory mailbox instead of running an event loop, because a futex is the
 * cheapest way to wake a thread and nothing else needs to run here. It exits when the mailbox's end flag is set. It
 * imports almost no project code, so that it starts quickly.
 */
import * as fs from 'node:fs';
import { type MessagePort, parentPort, receiveMessageOnPort, workerData } from 'node:worker_threads';
import { syncDirectoryNow } from '@flotilla/base/sync-directory';
import { Mailbox } from './mailbox.ts';
import { type FlatWrites, writeAndSync } from './sync-write.ts';

/** A request to the file thread. It is a flat array, because that is the cheapest value to post to a thread. */
export type FileRequest =
  | readonly ['open', path: string, flags: number]
  | readonly ['write', fd: number, syncs: boolean, ...writes: FlatWrites]
  | readonly ['truncate', fd: number, syncs: boolean, size: number]
  | readonly ['close', fd: number]
  | readonly ['syncDirectory', path: string];

/**
 * A reply of the file thread: the file descriptor for `open`, the duration in milliseconds for `write`, 0 for other
 * requests, or the error. `started` is sent once at startup.
 */
export type FileReply = 'started' | number | { readonly message: string; readonly code: string | undefined };

if (parentPort === null) throw new Error('this module is the entry point of a thread');
const mailbox = new Mailbox(workerData as SharedArrayBuffer);
serve(parentPort);

function serve(port: MessagePort): void {
  port.postMessage('started' satisfies FileReply);
  for (let heard = 0; ; mailbox.sleep(heard)) {
    // Read the wakeup counter before reading the requests. A request that arrives later then changes the counter, so
    // the following sleep returns immediately.
    heard = mailbox.rings;
    const left = mailbox.take();
    if (left) port.postMessage(answer(['write', left.fd, true, ...left.writes]));
    for (let next = receiveMessageOnPort(port); next; next = receiveMessageOnPort(port)) {
      const { message } = next as { readonly message: FileRequest };
      port.postMessage(answer(message));
    }
    if (mailbox.ends) return;
  }
}

function answer(request: FileRequest): FileReply {
  try {
    return act(request);
  } catch (error) {
    // Send the message and code as plain fields, because the structured clone of an Error loses its `code`.
    const { message, code } = error as NodeJS.ErrnoException;
    return { message, code };
  }
}

function act(request: FileRequest): number {
  switch (request[0]) {
    case 'open':
      return fs.openSync(request[1], request[2], 0o600);
    case 'write': {
      const [, fd, syncs, ...writes] = request;
      mailbox.learn(writes);
      const beganMs = performance.now();
      writeAndSync(fd, writes, { syncs });
      return performance.now() - beganMs;
    }
    case 'truncate': {
      const [, fd, syncs, size] = request;
      fs.ftruncateSync(fd, size);
      if (syncs) fs.fdatasyncSync(fd);
      return 0;
    }
    case 'close':
      fs.closeSync(request[1]);
      return 0;
    case 'syncDirectory':
      syncDirectoryNow(request[1]);
      return 0;
  }
}
