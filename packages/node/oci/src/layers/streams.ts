/**
 * Reads and decompresses image layers as streams. A layer is a plain, gzip or zstd tar archive. The format is detected
 * from the magic bytes, because media types are often wrong.
 */
import { on } from 'node:events';
import { closeSync, createReadStream, openSync, readSync } from 'node:fs';
import { Worker } from 'node:worker_threads';
import { createGunzip } from 'node:zlib';
import { layerTypes } from '../format/manifest.ts';
import type { ZstdJob } from './zstd-thread.ts';

/**
 * Returns the decompressed content of an archive file as a stream, which decompresses no faster than it is read.
 * Decompression errors are thrown to the reader.
 */
export function readArchive(path: string): AsyncIterable<Buffer> {
  // This opens the file synchronously, so an unreadable file throws here, where the caller can catch the error.
  const type = detectLayerMediaType(path);
  if (type === layerTypes.zstd) return readZstdInThread(path);
  const file = createReadStream(path, { highWaterMark: 1 << 18 });
  if (type !== layerTypes.gzip) return file;
  // oxlint-disable-next-line flotilla/bounded-decompression -- it is read with backpressure, within the free disk space
  const decompressor = createGunzip({ chunkSize: 1 << 18 });
  file.once('error', (error) => decompressor.destroy(error));
  decompressor.once('close', () => file.destroy());
  return file.pipe(decompressor);
}

/** Returns the layer media type (plain, gzip or zstd) that matches a file's magic bytes. */
export function detectLayerMediaType(path: string): string {
  const magic = firstBytes(path);
  if (magic.startsWith('1f8b')) return layerTypes.gzip;
  // A zstd file may start with a skippable frame.
  return /^(?:28b52ffd|5.2a4d18)$/.test(magic) ? layerTypes.zstd : layerTypes.plain;
}

async function* readZstdInThread(path: string): AsyncGenerator<Buffer, void> {
  const job: ZstdJob = { path, unread: new Int32Array(new SharedArrayBuffer(4)) };
  const worker = new Worker(new URL('./zstd-thread.js', import.meta.url), { workerData: job, execArgv: [] });
  try {
    for await (const [block] of on(worker, 'message') as AsyncIterable<[Uint8Array | undefined]>) {
      if (!block) return;
      yield Buffer.from(block.buffer, block.byteOffset, block.length);
      Atomics.sub(job.unread, 0, 1);
      Atomics.notify(job.unread, 0);
    }
  } finally {
    // The reader has finished or given up, so any later error of the worker thread can be ignored.
    await worker.on('error', () => undefined).terminate();
  }
}

/** Returns the first four bytes of a file, in hex. */
export function firstBytes(path: string): string {
  const bytes = Buffer.alloc(4);
  const file = openSync(path, 'r');
  try {
    readSync(file, bytes);
  } finally {
    closeSync(file);
  }
  return bytes.toString('hex');
}

/**
 * Splits a stream into the records that end with `terminator`. The records are latin1 strings that hold no reference to
 * the stream's chunks.
 */
export async function* splitStream(chunks: AsyncIterable<Buffer>, terminator: string): AsyncGenerator<string> {
  let rest: Buffer = Buffer.alloc(0);
  for await (const chunk of chunks) {
    const bytes = Buffer.concat([rest, chunk]);
    let start = 0;
    for (let end = bytes.indexOf(terminator); end !== -1; end = bytes.indexOf(terminator, start)) {
      yield bytes.toString('latin1', start, end);
      start = end + 1;
    }
    rest = bytes.subarray(start);
  }
}

/** A writable stream, either from Node.js or from the `tar-stream` package. */
interface Sink {
  readonly destroyed: boolean;
  write(chunk: Buffer): boolean;
  once(event: 'drain' | 'close', listener: () => void): unknown;
  removeListener(event: 'drain' | 'close', listener: () => void): unknown;
}

/** Writes with backpressure: resolves when the stream accepts more data, or has closed. */
export async function writeWithBackpressure(stream: Sink, chunk: Buffer): Promise<void> {
  if (stream.destroyed || stream.write(chunk)) return;
  await new Promise<void>((resolve) => {
    const settle = (): void => {
      stream.removeListener('drain', settle);
      stream.removeListener('close', settle);
      resolve();
    };
    stream.once('drain', settle);
    stream.once('close', settle);
  });
}
