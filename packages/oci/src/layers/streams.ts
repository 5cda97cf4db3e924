/**
 * Streams of layers. A layer is a plain, gzip or zstd tar archive; the magic bytes decide, because media types are
 * often wrong.
 */
import { closeSync, createReadStream, openSync, readSync } from 'node:fs';
import { Transform } from 'node:stream';
import * as zlib from 'node:zlib';
import { Decompress } from 'fzstd';
import { layerTypes } from '../format/manifest.ts';

/** Reads the archive in a file. Decompression errors are thrown to the reader. */
export function readArchive(path: string): AsyncIterable<Buffer> {
  // An unreadable file throws here, where the caller can catch it.
  const decompressor = decompressorFor(layerTypeOf(path));
  const file = createReadStream(path, { highWaterMark: 1 << 18 });
  if (!decompressor) return file;
  file.once('error', (error) => decompressor.destroy(error));
  decompressor.once('close', () => file.destroy());
  return file.pipe(decompressor);
}

/** The media type that fits the content of a file. */
export function layerTypeOf(path: string): string {
  const magic = firstBytes(path);
  if (magic.startsWith('1f8b')) return layerTypes.gzip;
  return magic === '28b52ffd' ? layerTypes.zstd : layerTypes.plain;
}

function decompressorFor(type: string): Transform | undefined {
  if (type === layerTypes.gzip) return zlib.createGunzip({ chunkSize: 1 << 18 });
  return type === layerTypes.zstd ? createUnzstd() : undefined;
}

/** Node's own zstd is five times as fast, but exists only since Node 22.15. */
function createUnzstd(): Transform {
  const own = (zlib as { readonly createZstdDecompress?: () => Transform }).createZstdDecompress;
  if (own) return own();
  const decompressor = new Decompress();
  return new Transform({
    construct(done) {
      decompressor.ondata = (chunk) => void this.push(chunk);
      done();
    },
    transform(chunk: Buffer, _encoding, done) {
      attempt(done, () => void decompressor.push(chunk));
    },
    flush(done) {
      attempt(done, () => void decompressor.push(new Uint8Array(0), true));
    },
  });
}

function attempt(done: (error?: Error) => void, action: () => void): void {
  try {
    action();
  } catch (error) {
    return done(error as Error);
  }
  done();
}

/** In hex. */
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

/** The records of a stream, each of which ends with the terminator. They are latin1 strings, and keep no chunk alive. */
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

/** A writable stream of Node or of `tar-stream`. */
interface Sink {
  readonly destroyed: boolean;
  write(chunk: Buffer): boolean;
  once(event: 'drain' | 'close', listener: () => void): unknown;
  removeListener(event: 'drain' | 'close', listener: () => void): unknown;
}

/** Writes with backpressure: resolves when the stream accepts more data, or has closed. */
export async function feed(stream: Sink, chunk: Buffer): Promise<void> {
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
