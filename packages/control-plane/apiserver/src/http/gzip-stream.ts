/**
 * Compresses a long-lived response. A zlib stream would hold about 250 KiB for as long as a watch lasts, so each chunk
 * is deflated on its own instead. The results are the blocks of a single gzip member (RFC 1952), because browsers
 * ignore any further member.
 */
import { promisify } from 'node:util';
import { constants, deflateRaw } from 'node:zlib';
import { crc32 } from '@flotilla/base';
import type { StreamAnswer } from './exchange.ts';

const deflate = promisify(deflateRaw);
/** The magic number, the method deflate, no flags, no time and an unknown system. */
const header = Buffer.from([0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 0xff]);
const emptyFinalBlock = Buffer.from([3, 0]);

export function gzipStream({ code, headers, chunks }: StreamAnswer): StreamAnswer {
  return {
    code,
    headers: { ...headers, 'content-encoding': 'gzip', vary: 'Accept-Encoding' },
    chunks: compress(chunks),
  };
}

async function* compress(chunks: StreamAnswer['chunks']): AsyncGenerator<readonly Buffer[], void> {
  // The header waits for the first chunk, because a consumer that stopped before the loop would leave `chunks` open.
  let start = [header];
  let [checksum, size] = [0, 0];
  for await (const pieces of chunks) {
    const plain = Buffer.concat(pieces);
    checksum = crc32(plain, checksum);
    size = (size + plain.length) % 2 ** 32;
    // A sync flush ends the blocks at a byte boundary without ending the stream.
    yield [...start, await deflate(plain, { level: 1, finishFlush: constants.Z_SYNC_FLUSH })];
    start = [];
  }
  const trailer = Buffer.alloc(8);
  trailer.writeUInt32LE(checksum, 0);
  trailer.writeUInt32LE(size, 4);
  yield [...start, emptyFinalBlock, trailer];
}
