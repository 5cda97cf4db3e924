/**
 * Tests image pulls from a hostile registry. A pod's author chooses the registry, and so controls everything that a
 * pull reads.
 */
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { type RequestListener, createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import type { Writable } from 'node:stream';
import { withMemoryCap } from '@flotilla/base/test/support/boundaries';
import t, { type Test } from 'tap';
import { type Clock, readBytes, systemClock } from '@flotilla/base';
import { retainedBytes } from '@flotilla/base/test/support/retained-bytes';
import { openImageLibrary, readRegistrySettings } from '@flotilla/oci';
import { readArchive } from '../dist/layers/streams.js';
import { temporaryDirectory } from './support/image-bench.ts';

async function serve(t: Test, listener: RequestListener): Promise<string> {
  const server = createServer(listener).listen(0, '127.0.0.1');
  t.teardown(() => server.close().closeAllConnections());
  await once(server, 'listening');
  return `localhost:${(server.address() as AddressInfo).port}`;
}

function openLibrary(t: Test, clock: Clock = systemClock) {
  const directory = temporaryDirectory(t);
  writeFileSync(join(directory, 'registries.yaml'), '{}');
  const registries = readRegistrySettings(join(directory, 'registries.yaml'), { allowsLocalhost: true });
  const library = openImageLibrary({ directory, registries, env: {}, clock });
  t.teardown(() => library.close());
  return (host: string, signal = new AbortController().signal) => library.pull(`${host}/app:1`, { signal });
}

function writeForever(stream: Writable | null, text: string): void {
  stream?.write(text.repeat(1000), (error) => error ?? setImmediate(writeForever, stream, text));
}

t.test(
  'an image pull fails if a registry sends an endless manifest, an endless token or endless 1xx responses',
  withMemoryCap(async (t) => {
    const pull = openLibrary(t);
    await t.rejects(
      pull(
        await serve(t, ({ method }, response) =>
          method === 'HEAD' ? response.end() : writeForever(response, ' '.repeat(64)),
        ),
      ),
      {
        message: /too large/,
      },
    );
    const tokens = await serve(t, ({ url, headers }, response) => {
      if (url?.startsWith('/token') === true) return writeForever(response, ' ');
      response.writeHead(401, { 'www-authenticate': `Bearer realm="http://${headers.host}/token"` }).end();
    });
    await t.rejects(pull(tokens), { message: /too large/ });
    const hints = await serve(t, ({ socket }) => writeForever(socket, 'HTTP/1.1 103 Early Hints\r\n\r\n'));
    await t.rejects(pull(hints), { message: /too many 1xx/ });
  }),
);

/** Serves an image without layers, whose documents are padded to the given sizes. */
function serveImage(t: Test, sizes: Partial<Record<'manifest' | 'config' | 'token' | 'surplus', number>>) {
  const padded = (value: object, size = 0): string => JSON.stringify(value).padEnd(size);
  const config = padded({ os: 'linux', architecture: 'amd64', rootfs: { type: 'layers', diff_ids: [] } }, sizes.config);
  const digest = `sha256:${createHash('sha256').update(config).digest('hex')}`;
  const descriptor = { mediaType: 'application/vnd.oci.image.config.v1+json', digest, size: config.length };
  return serve(t, ({ url = '', headers }, response) => {
    if (url.startsWith('/token')) return void response.end(padded({ token: 'a' }, sizes.token));
    if (!headers.authorization)
      return void response.writeHead(401, { 'www-authenticate': `Bearer realm="http://${headers.host}/token"` }).end();
    if (url.includes('/blobs/')) return void response.end(config + ' '.repeat(sizes.surplus ?? 0));
    response.end(padded({ schemaVersion: 2, config: descriptor, layers: [] }, sizes.manifest));
  });
}

t.test(
  "a registry's documents are accepted up to their limits, and refused one byte above",
  withMemoryCap(async (t) => {
    const limits = { manifest: 4 << 20, config: 4 << 20, token: 256 << 10, surplus: 0 };
    for (const [document, limit] of Object.entries(limits)) {
      await t.resolves(openLibrary(t)(await serveImage(t, { [document]: limit })), document);
      const above = openLibrary(t)(await serveImage(t, { [document]: limit + 1 }));
      await t.rejects(above, { message: /too large|larger than|more than|longer than/ }, document);
    }
  }),
);

t.test('an image pull rejects an oversized config before fetching it', async (t) => {
  const config = {
    mediaType: 'application/vnd.oci.image.config.v1+json',
    digest: `sha256:${'0'.repeat(64)}`,
    size: 400 << 20,
  };
  const host = await serve(t, (_, response) => response.end(JSON.stringify({ schemaVersion: 2, config, layers: [] })));
  await t.rejects(openLibrary(t)(host), { message: /its config is larger than 4194304 bytes/ });
});

t.test(
  'a blob download that stalls on one registry does not block a pull of the same blob from another registry',
  async (t) => {
    const config = JSON.stringify({ os: 'linux', architecture: 'amd64', rootfs: { type: 'layers', diff_ids: [] } });
    const digest = `sha256:${createHash('sha256').update(config).digest('hex')}`;
    const descriptor = { mediaType: 'application/vnd.oci.image.config.v1+json', digest, size: config.length };
    const manifest = JSON.stringify({ schemaVersion: 2, config: descriptor, layers: [] });
    const honest = await serve(t, ({ url }, response) =>
      response.end(url?.includes('/blobs/') === true ? config : manifest),
    );
    const progress = new EventTarget();
    const stalling = await serve(t, ({ url }, response) => {
      if (url?.includes('/blobs/') !== true) return void response.end(manifest);
      response.write('{');
      progress.dispatchEvent(new Event('stalled'));
    });
    let waitedMs = 0;
    const hurry = (ms: number): number => (ms === 100 ? ((waitedMs += ms), 0) : ms);
    const hurried: Clock = {
      ...systemClock,
      after: (ms, ...rest) => systemClock.after(hurry(ms), ...rest),
      monotonicMs: () => waitedMs,
    };
    const pull = openLibrary(t, hurried);
    const giveUp = new AbortController();
    const stalled = pull(stalling, giveUp.signal);
    await once(progress, 'stalled');
    t.equal(await pull(honest), digest);
    t.equal(waitedMs, 60_000);
    giveUp.abort();
    await t.rejects(stalled, { name: 'AbortError' });
  },
);

/**
 * Writes a zstd bomb to a file and returns its path: a frame whose 4-byte blocks each expand to 128 KiB of one letter.
 */
function writeZstdRuns(
  t: Test,
  { blocks, windowLog }: { readonly blocks: number; readonly windowLog: number },
): string {
  const runs = Buffer.alloc(4 * blocks, Buffer.of(0x02, 0x00, 0x10, 0x61));
  const lastBlock = Buffer.of(0x01, 0x00, 0x00);
  const path = join(temporaryDirectory(t), 'layer');
  writeFileSync(path, Buffer.concat([Buffer.of(0x28, 0xb5, 0x2f, 0xfd, 0, (windowLog - 10) << 3), runs, lastBlock]));
  return path;
}

t.test(
  'a zstd layer is decompressed no faster than it is read, and with a bounded window',
  withMemoryCap(async (t) => {
    const small = await readBytes(readArchive(writeZstdRuns(t, { blocks: 40, windowLog: 20 })), 8 << 20);
    t.ok(small.equals(Buffer.alloc(40 << 17, 'a')), 'an ordinary layer is whole');

    const before = retainedBytes();
    const bomb = readArchive(writeZstdRuns(t, { blocks: 4096, windowLog: 17 }))[Symbol.asyncIterator]();
    await bomb.next();
    const grown = retainedBytes() - before;
    t.ok(grown < 32 << 20, `${grown} bytes for the beginning of 512 MiB`);
    await bomb.return?.();

    t.equal((await readBytes(readArchive(writeZstdRuns(t, { blocks: 2, windowLog: 27 })), 8 << 20)).length, 2 << 17);
    const greedy = readArchive(writeZstdRuns(t, { blocks: 2, windowLog: 28 }));
    await t.rejects(readBytes(greedy, 8 << 20), { message: /window of over 128 MiB/ });
  }),
);

t.test('a zstd layer is read to the end of its last frame, and a damaged one is refused', async (t) => {
  const path = writeZstdRuns(t, { blocks: 1, windowLog: 17 });
  const [frame, skippable] = [readFileSync(path), Buffer.of(0x50, 0x2a, 0x4d, 0x18, 1, 0, 0, 0, 7)];
  const read = (...parts: Buffer[]) => {
    writeFileSync(path, Buffer.concat(parts));
    return readBytes(readArchive(path), 1 << 20);
  };
  t.equal((await read(skippable, frame, ...Array<Buffer>(20_000).fill(skippable), frame, frame)).length, 3 << 17);
  await t.rejects(read(frame, frame.subarray(0, -2)), { message: /Incomplete/ });
  await t.rejects(read(frame, Buffer.from('no frame at all')), { message: /corrupt/ });
});
