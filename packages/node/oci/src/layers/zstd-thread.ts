/**
 * A worker thread that decompresses one zstd file with `fzstd`, for Node.js before 22.15. That library is synchronous
 * and has no limits: a few kilobytes can keep it busy for minutes and produce gigabytes. So it runs in a separate
 * thread, which pauses whenever the reader falls behind.
 */
import { openSync, closeSync, readSync } from 'node:fs';
import { parentPort, workerData } from 'node:worker_threads';
import { isRecord } from '@flotilla/base';
import { Decompress } from 'fzstd';

export interface ZstdJob {
  readonly path: string;
  /**
   * A counter in shared memory: the number of blocks that were posted but not yet read. After the last block, the
   * thread posts `undefined`.
   */
  readonly unread: Int32Array;
}

/** The maximum zstd window size. It is the limit of the zstd library, which newer versions of Node.js use. */
const windowMaxBytes = 128 << 20;
const maxUnreadBlocks = 16;

const { path, unread } = workerData as ZstdJob;

// oxlint-disable-next-line flotilla/bounded-decompression -- the callback bounds both the output and the window
const decompressor = new Decompress((block) => {
  if (block.length > 0) post(block);
  // `fzstd` has no option to limit the window size, so check its internal state here. It calls back after each block,
  // before it writes to the frame's window.
  const frame: unknown = Reflect.get(decompressor, 's');
  if (isRecord(frame) && !(Number(frame['e']) <= windowMaxBytes)) {
    throw new Error('Frame requires too much memory for decoding');
  }
});

function post(block: Uint8Array): void {
  while (Atomics.load(unread, 0) >= maxUnreadBlocks) Atomics.wait(unread, 0, maxUnreadBlocks);
  Atomics.add(unread, 0, 1);
  parentPort?.postMessage(block);
}

const file = openSync(path, 'r');
for (let isLast = false; !isLast;) {
  const chunk = Buffer.allocUnsafeSlow(1 << 18);
  const length = readSync(file, chunk);
  isLast = length === 0;
  decompressor.push(chunk.subarray(0, length), isLast);
}
closeSync(file);
parentPort?.postMessage(undefined);
