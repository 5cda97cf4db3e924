/**
 * Serves the blobs of an image store as a read-only OCI registry, by digest only. Nodes fetch the cluster's shared
 * images here, so that they are authenticated and authorized like any other request.
 */
import { createReadStream } from 'node:fs';
import { stat } from 'node:fs/promises';
import { join } from 'node:path';
import { tooManyRequests } from '@flotilla/api';
import { tolerateAsync } from '@flotilla/base';
import type { Exchange, StreamAnswer } from '../http/exchange.ts';
import { plainFailure } from '../request/failure.ts';

export const sharedImagesRoot = '/flotilla/images/';

/**
 * Maximum number of concurrent downloads. They need their own limit, because each keeps a file open and flow control
 * does not apply to them.
 */
const maxDownloads = 128;

export function sharedImagesHandler(directory: string): (exchange: Exchange) => Promise<StreamAnswer> {
  let downloads = 0;

  async function* read(path: string, start: number): AsyncGenerator<readonly Buffer[]> {
    downloads += 1;
    try {
      const file = createReadStream(path, { start, highWaterMark: 1 << 18 });
      for await (const chunk of file as AsyncIterable<Buffer>) yield [chunk];
    } finally {
      downloads -= 1;
    }
  }

  return async ({ url, request }) => {
    const hex = /\/(?:manifests|blobs)\/sha256:([0-9a-f]{64})$/.exec(url.pathname)?.[1];
    const path = hex && join(directory, 'blobs/sha256', hex);
    const size = path && (await tolerateAsync(['ENOENT'], () => stat(path)))?.size;
    if (!path || typeof size !== 'number') throw plainFailure(404, 'this server has no such blob');
    if (downloads >= maxDownloads) throw tooManyRequests('too many downloads of images', 1);
    const asked = Number(/^bytes=(\d+)-$/.exec(String(request.headers['range']))?.[1] ?? 0);
    const start = asked < size ? asked : 0;
    const range = start > 0 && { 'content-range': `bytes ${start}-${size - 1}/${size}` };
    const headers = { 'content-type': 'application/octet-stream', ...range };
    return { code: range ? 206 : 200, headers, chunks: read(path, start) };
  };
}
