/**
 * Preloaded into each Node process of a soaked cluster. It answers on a Unix socket beside the copy of this file that was loaded. A
 * request is one line: empty, or the path of a heap snapshot to write. The response is the number of bytes that are in use after a full
 * garbage collection, a figure that has none of the sawtooth of the resident set.
 */
const { rmSync, statSync } = require('node:fs');
const { createServer } = require('node:net');
const { setImmediate } = require('node:timers/promises');
const v8 = require('node:v8');
const { isMainThread } = require('node:worker_threads');

async function measureLiveBytes() {
  // Finalizers run between the collections, and Buffers are freed only after the first one.
  globalThis.gc();
  await setImmediate();
  globalThis.gc();
  // Compiled code is left out, because V8 adds and drops it for as long as the process runs.
  const spaces = v8.getHeapSpaceStatistics().filter((space) => !/^(code|trusted)_/.test(space.space_name));
  return spaces.reduce((sum, space) => sum + space.space_used_size, process.memoryUsage().external);
}

function answer(socket) {
  socket.on('error', () => socket.destroy());
  socket.once('data', async (line) => {
    const snapshotPath = String(line).trim();
    if (snapshotPath !== '') v8.writeHeapSnapshot(snapshotPath);
    socket.end(String(await measureLiveBytes()));
  });
}

if (isMainThread) {
  // A pid is unique only within its PID namespace.
  const path = `${__dirname}/${statSync('/proc/self/ns/pid').ino}-${process.pid}.sock`;
  rmSync(path, { force: true });
  createServer(answer).listen(path).unref();
}
