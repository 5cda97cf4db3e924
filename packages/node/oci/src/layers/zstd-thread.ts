/**
 * A worker thread that decompresses one zstd file, with the reference decoder compiled to WebAssembly. Node's own decoder
 * is missing in Node 20, and stops after the first frame in some later releases. The library is synchronous, and a few
 * kilobytes can expand to gigabytes, so the thread pauses whenever the reader falls behind.
 */
import { closeSync, openSync, readSync } from 'node:fs';
import { parentPort, workerData } from 'node:worker_threads';
import { ZSTDDecoder } from 'zstddec/stream';

export interface ZstdJob {
  readonly path: string;
  /**
   * A counter in shared memory: the number of blocks that were posted but not yet read. After the last block, the
   * thread posts `undefined`.
   */
  readonly unread: Int32Array;
}

const maxUnreadBlocks = 16;
const chunkBytes = 1 << 16;

const { path, unread } = workerData as ZstdJob;
/** The number of empty blocks since the decoder last asked for input. */
let emptyBlocks = 0;

function* readChunks(): Generator<Buffer, void> {
  const [file, chunk] = [openSync(path, 'r'), Buffer.alloc(chunkBytes)];
  for (let length = readSync(file, chunk); length > 0; length = readSync(file, chunk)) {
    emptyBlocks = 0;
    yield chunk.subarray(0, length);
  }
  closeSync(file);
}

function post(block: Uint8Array): void {
  while (Atomics.load(unread, 0) >= maxUnreadBlocks) Atomics.wait(unread, 0, maxUnreadBlocks);
  Atomics.add(unread, 0, 1);
  parentPort?.postMessage(block, [block.buffer as ArrayBuffer]);
}

const decoder = new ZSTDDecoder();
await decoder.init();
for (const block of decoder.decodeStreaming(readChunks())) {
  if (block.length > 0) post(block);
  // After an error, the library yields empty blocks for ever. Every other empty block consumes at least one byte.
  else if (++emptyBlocks > chunkBytes) throw new Error('the zstd data is corrupt, or has a window of over 128 MiB');
}
parentPort?.postMessage(undefined);
