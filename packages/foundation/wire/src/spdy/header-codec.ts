/**
 * Compresses and decompresses the SPDY headers of one connection. Each header block depends on all earlier blocks, so
 * blocks must be processed in order.
 */
import { constants, createDeflate, createInflate, type Deflate, type Inflate } from 'node:zlib';
import { headerDictionary } from './dictionary.ts';
import { controlMaxBytes, decodeHeaders, encodeHeaders, type HeaderFields } from './frames.ts';

export interface HeaderCodec {
  encode(fields: HeaderFields): Promise<Buffer>;
  /** Decompresses and parses a header block. Rejects if the block is malformed. */
  decode(block: Buffer): Promise<HeaderFields>;
  close(): void;
}

export function createHeaderCodec(): HeaderCodec {
  const deflate = createDeflate({ dictionary: headerDictionary });
  // oxlint-disable-next-line flotilla/bounded-decompression -- `pass` destroys the stream at `controlMaxBytes`
  const inflate = createInflate({ dictionary: headerDictionary, finishFlush: constants.Z_SYNC_FLUSH });
  return {
    encode: (fields) => pass(deflate, encodeHeaders(fields)),
    decode: async (block) => decodeHeaders(await pass(inflate, block)),
    close() {
      deflate.destroy();
      inflate.destroy();
    },
  };
}

function pass(stream: Deflate | Inflate, block: Buffer): Promise<Buffer> {
  return new Promise((resolve, reject) => {
    const chunks: Buffer[] = [];
    let size = 0;
    const finish = (): void => {
      // A failed zlib stream calls the flush callback before it emits `error`. Return early, so that the error listener
      // is still attached then.
      if (stream.errored) return;
      stream.off('data', collect);
      stream.off('error', reject);
      resolve(Buffer.concat(chunks));
    };
    const collect = (chunk: Buffer): void => {
      chunks.push(chunk);
      size += chunk.length;
      if (size > controlMaxBytes) stream.destroy(new RangeError('the headers of a stream are too long'));
    };
    stream.on('data', collect);
    stream.once('error', reject);
    stream.write(block);
    stream.flush(constants.Z_SYNC_FLUSH, finish);
  });
}
