/**
 * Decompresses one zstd file with `fzstd`, for Node before 22.15. That library is synchronous and has no limits: a few
 * kilobytes can keep it busy for minutes, and produce gigabytes. So it runs in this thread, which waits for its reader.
 */
import { openSync, closeSync, readSync } from 'node:fs';
import { parentPort, workerData } from 'node:worker_threads';
import { isRecord } from '@flotilla/base';
import { Decompress } from 'fzstd';

export interface ZstdJob {
  readonly path: string;
  /** Shared. Its only element counts the blocks that were posted and not yet read. `undefined` is posted after the last. */
  readonly unread: Int32Array;
}

/** The limit of the zstd library, and thus of newer versions of Node. */
const windowMaxBytes = 128 << 20;
const maxUnreadBlocks = 16;

const { path, unread } = workerData as ZstdJob;

// oxlint-disable-next-line flotilla/bounded-decompression -- the callback bounds both the output and the window
const decompressor = new Decompress((block) => {
  if (block.length > 0) post(block);
  // `fzstd` has no option for this. It calls back after each block, before it writes to the frame's window.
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
