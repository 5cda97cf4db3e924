/** Tests the documented limits on the responses that a REST client reads, just below and just above each. */
import { Readable } from 'node:stream';
import { mebibyte, testBoundaries } from '@flotilla/base/test/support/boundaries';
import t from 'tap';
import { readLines, readText } from '../dist/transport/rest-connection.js';

function responseOf(bytes: number, statusCode: number, ending = '') {
  const piece = Buffer.alloc(mebibyte, 'x');
  const pieces = Array.from({ length: Math.ceil(bytes / mebibyte) }, (_, index) =>
    piece.subarray(0, bytes - index * mebibyte),
  );
  return Object.assign(Readable.from([...pieces, Buffer.from(ending)], { objectMode: false }), { statusCode }) as never;
}

testBoundaries(t, {
  'the bytes of a REST response': {
    limit: 500 * mebibyte,
    attempt: (bytes) => readText('server', responseOf(bytes, 200)),
    refusal: /too large/u,
    maxMebibytes: 2_200,
    isExpensive: true,
  },
  'the bytes of an error response': {
    limit: 16 * mebibyte,
    attempt: (bytes) => readText('server', responseOf(bytes, 500)),
    refusal: /too large/u,
  },
  'the bytes of a watch event': {
    limit: 16 * mebibyte,
    attempt: (bytes) => readLines('server', responseOf(bytes, 200, '\n')).next(),
    refusal: /a line is longer/u,
  },
});
