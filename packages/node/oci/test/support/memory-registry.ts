/** An in-process registry that serves images which no real tool would push, such as malformed ones. */
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { gzipSync } from 'node:zlib';
import type { Test } from 'tap';

export interface ServedLayer {
  readonly tar: Buffer;
  /** Set to serve the layer compressed with gzip. Default: uncompressed. */
  readonly gzip?: true;
  /** Download URLs that make this a foreign layer. The registry itself then does not serve the layer. */
  readonly urls?: readonly string[];
  /** The registry holds an uncompressed layer back until this resolves. */
  readonly sendsAfter?: Promise<unknown>;
}

const digestOf = (bytes: Buffer): string => `sha256:${createHash('sha256').update(bytes).digest('hex')}`;

/**
 * Starts a plain HTTP registry that serves the same image under every name until the test ends. Returns its
 * `host:port`.
 */
export async function serveImage(t: Test, layers: readonly ServedLayer[], host = '127.0.0.1'): Promise<string> {
  const blobs = new Map<string, Buffer>();
  const describe = (type: string, bytes: Buffer, urls?: readonly string[]) => {
    const digest = digestOf(bytes);
    if (!urls) blobs.set(digest, bytes);
    return { mediaType: `application/vnd.oci.image.${type}`, digest, size: bytes.length, urls };
  };
  const rootfs = { type: 'layers', diff_ids: layers.map(({ tar }) => digestOf(tar)) };
  const config = { os: 'linux', architecture: process.arch === 'x64' ? 'amd64' : process.arch, rootfs };
  const manifest = JSON.stringify({
    schemaVersion: 2,
    config: describe('config.v1+json', Buffer.from(JSON.stringify(config))),
    layers: layers.map(({ tar, gzip, urls }) =>
      gzip ? describe('layer.v1.tar+gzip', gzipSync(tar), urls) : describe('layer.v1.tar', tar, urls),
    ),
  });
  const server = createServer(({ url = '' }, response) => {
    const body = url.includes('/manifests/') ? manifest : blobs.get(/sha256:\w+/.exec(url)?.[0] ?? '');
    const { sendsAfter } = layers.find(({ tar }) => tar === body) ?? {};
    void Promise.resolve(sendsAfter).then(() => response.writeHead(body === undefined ? 404 : 200).end(body));
  });
  t.teardown(() => server.close().closeAllConnections());
  await once(server.listen(0, host), 'listening');
  return `${host}:${(server.address() as AddressInfo).port}`;
}
