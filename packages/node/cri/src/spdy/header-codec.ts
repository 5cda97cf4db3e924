/**
 * Compresses and decompresses the headers of one connection. Each block depends on all earlier ones, so order matters.
 */
import { constants, createDeflate, createInflate, type Deflate, type Inflate } from 'node:zlib';
import { headerDictionary } from './dictionary.ts';
import { controlMaxBytes, decodeHeaders, encodeHeaders, type HeaderFields } from './frames.ts';

export interface HeaderCodec {
  encode(fields: HeaderFields): Promise<Buffer>;
  /** Rejects for a malformed header block. */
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
      // A stream that has failed calls back before it emits its error, which must still find a listener.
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
