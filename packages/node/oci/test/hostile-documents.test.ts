/**
 * Tests that maliciously crafted manifests, image archives and user databases (/etc/passwd and /etc/group) are handled
 * safely.
 */
import { join } from 'node:path';
import t from 'tap';
import { systemClock } from '@flotilla/base';
import { openImageLibrary } from '@flotilla/oci';
import { resolveUser } from '../dist/format/image-user.js';
import { configTypes, documentMaxBytes, indexTypes, manifestTypes, parseManifest } from '../dist/format/manifest.js';
import { temporaryDirectory, writeArchive, writeImageArchive } from './support/image-bench.ts';

void t.test('parseManifest rejects a document that could be read both as a manifest and as an index', async (t) => {
  const descriptor = { mediaType: configTypes[0], digest: `sha256:${'a'.repeat(64)}`, size: 1 };
  const [manifest, index] = [{ config: descriptor, layers: [] }, { manifests: [descriptor] }];
  const parse = (document: object) => parseManifest(Buffer.from(JSON.stringify(document)));
  for (const mediaType of [undefined, ...manifestTypes]) t.hasProp(parse({ ...manifest, mediaType }), 'config');
  for (const mediaType of [undefined, ...indexTypes]) t.hasProp(parse({ ...index, mediaType }), 'manifests');
  const ambiguous = [
    { ...manifest, ...index },
    { ...index, layers: [descriptor] },
    { ...index, mediaType: manifestTypes[0] },
    { ...manifest, mediaType: indexTypes[0] },
  ];
  for (const document of ambiguous) t.throws(() => parse(document), /both a manifest and an index/);
});

void t.test('loading an image archive rejects an oversized index, manifest or config before reading it', async (t) => {
  const directory = temporaryDirectory(t);
  const library = openImageLibrary({ directory: join(directory, 'images'), clock: systemClock });
  t.teardown(() => library.close());
  for (const name of ['index.json', 'manifest.json']) {
    const archive = join(directory, `${name}.tar`);
    await writeArchive(archive, [{ name, text: `${' '.repeat(documentMaxBytes)}[]` }]);
    await t.rejects(library.load(archive), { code: 'IMAGE_ARCHIVE_INVALID', message: /is larger than 4 MiB/ }, name);
  }
  const archive = join(directory, 'config.tar');
  await writeImageArchive(archive, [{ name: 'large:1', layers: [], config: { Cmd: [' '.repeat(documentMaxBytes)] } }]);
  await t.rejects(library.load(archive), { message: /its config is larger than 4 MiB/ });
});

const resolve = (image: string, passwd = '', group = '') =>
  resolveUser({ image, uid: undefined, gid: undefined }, { passwd, group });

void t.test(
  'resolveUser treats a numeric user as a uid, even if the image has an account with that name',
  async (t) => {
    const passwd = '1000:x:0:0::/root:/bin/sh\nweb:x:1000:1001::/srv:/bin/sh\n';
    t.match(resolve('1000', passwd), { uid: 1000, gid: 1001, home: '/srv' });
    t.match(resolve('1000', '1000:x:0:0::/root:/bin/sh\n'), { uid: 1000 });
  },
);

void t.test('resolveUser rejects a uid or gid that the kernel would truncate or ignore', async (t) => {
  t.match(resolve('4294967294:3000000000'), { uid: 4_294_967_294, gid: 3_000_000_000 });
  const cases: readonly Parameters<typeof resolve>[] = [
    ['4294967296'],
    // The system calls that set a uid or gid treat 2^32 - 1 as "leave unchanged".
    ['4294967295'],
    ['9'.repeat(400)],
    ['1000:4294967296'],
    ['web', 'web:x:-1:0::/:\n'],
    ['web', 'web:x:none:0::/:\n'],
    ['1000', 'web:x:1000:-1::/:\n'],
    ['web', 'web:x:1000:1000::/:\n', 'wheel:x:4294967296:web\n'],
  ];
  for (const given of cases) t.throws(() => resolve(...given), /is not a valid user or group id/, given.join(' '));
});
