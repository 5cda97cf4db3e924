/**
 * Tests image pulls against a real registry process: tags and digests, multi-platform images, authentication, mirrors
 * and broken connections. Also tests loading image archives.
 */
import { createSign, randomBytes } from 'node:crypto';
import { readdirSync, statSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { systemClock } from '@flotilla/base';
import { type ImageLibrary, openImageLibrary, readRegistrySettings } from '@flotilla/oci';
import { testCertificates } from './support/certificates.ts';
import {
  buildImage,
  copyImage,
  openRegistry,
  openUnsteadyWay,
  temporaryDirectory,
  withImageTools,
  type ImageRecipe,
} from './support/image-bench.ts';

const { signal } = new AbortController();
const small: ImageRecipe = { layers: [[{ name: 'etc/' }, { name: 'etc/colour', text: 'blue' }]] };

function openLibrary(t: Test, settings?: object): ImageLibrary {
  const directory = temporaryDirectory(t);
  const file = join(directory, 'registries.yaml');
  writeFileSync(file, JSON.stringify(settings ?? {}));
  const library = openImageLibrary({
    directory: join(directory, 'images'),
    registries: readRegistrySettings(file),
    clock: systemClock,
  });
  t.teardown(() => library.close());
  return library;
}

t.test(
  'an image can be pulled by tag or by digest, and a pull by tag records both the tag and the digest',
  withImageTools,
  async (t) => {
    const { host } = await openRegistry(t);
    await copyImage(await buildImage(temporaryDirectory(t), 'small', small), `docker://${host}/team/small:1`);
    const library = openLibrary(t);
    const id = await library.pull(`${host}/team/small:1`, { signal });
    const [image] = library.list();
    t.match(image, { id, repo_tags: [`${host}/team/small:1`], pinned: false });
    const byDigest = image?.repo_digests[0] ?? '';
    t.match(byDigest, /small@sha256:[0-9a-f]{64}$/);
    const another = openLibrary(t);
    t.equal(await another.pull(byDigest, { signal }), id);
    t.same(another.list()[0]?.repo_tags, []);
    await t.rejects(library.pull(`${host}/team/small:2`, { signal }), {
      code: 'IMAGE_PULL_FAILED',
      message: /not found/,
    });
  },
);

t.test(
  "a pull of a multi-platform image selects the manifest for this machine's platform, and fails if there is none",
  withImageTools,
  async (t) => {
    const { host } = await openRegistry(t);
    const directory = temporaryDirectory(t);
    const architectures = ['amd64', 'arm64', 's390x'];
    const manifests = [];
    for (const architecture of architectures) {
      const text = `for ${architecture}`;
      const recipe = { layers: [[{ name: 'architecture', text }]], architecture };
      await copyImage(await buildImage(directory, architecture, recipe), `docker://${host}/many:${architecture}`);
      const mediaType = 'application/vnd.oci.image.manifest.v1+json';
      const answer = await fetch(`http://${host}/v2/many/manifests/${architecture}`, {
        headers: { accept: mediaType },
      });
      const digest = answer.headers.get('docker-content-digest');
      manifests.push({
        mediaType,
        digest,
        size: (await answer.text()).length,
        platform: { os: 'linux', architecture },
      });
    }
    const put = async (name: string, chosen: readonly object[]): Promise<void> => {
      const mediaType = 'application/vnd.oci.image.index.v1+json';
      const body = JSON.stringify({ schemaVersion: 2, mediaType, manifests: chosen });
      const headers = { 'content-type': mediaType };
      const { status } = await fetch(`http://${host}/v2/many/manifests/${name}`, { method: 'PUT', headers, body });
      t.equal(status, 201);
    };
    const own = process.arch === 'arm64' ? 'arm64' : 'amd64';
    await put('all', manifests);
    await put('others', manifests.slice(2));
    const library = openLibrary(t);
    const id = await library.pull(`${host}/many:all`, { signal });
    t.equal(id, await openLibrary(t).pull(`${host}/many:${own}`, { signal }));
    await t.rejects(library.pull(`${host}/many:others`, { signal }), {
      message: /no match for platform in manifest: the node is linux\/\w+, the image is for linux\/s390x/,
    });
  },
);

t.test(
  'a pull from a registry with a private CA and basic authentication needs both the CA certificate and the password',
  withImageTools,
  async (t) => {
    const { server, ca } = await testCertificates();
    // In this htpasswd entry, the password of alice is "open sesame".
    const users = 'alice:$2b$04$gBZvl0WvSYyXzkYNZOkoKenHNKCeGKASU8F/qJbsUO6acb04AWUEK\n';
    const { host } = await openRegistry(t, { tls: server, users });
    const image = await buildImage(temporaryDirectory(t), 'small', small);
    await copyImage(image, `docker://${host}/small:1`, '--dest-creds=alice:open sesame');
    const file = join(temporaryDirectory(t), 'ca.crt');
    writeFileSync(file, ca);
    const auth = { username: 'alice', password: 'open sesame' };
    const configs = { [host]: { tls: { ca_file: file } } };
    await t.rejects(openLibrary(t).pull(`${host}/small:1`, { auth, signal }), { code: 'REGISTRY_UNAVAILABLE' });
    const library = openLibrary(t, { configs });
    await t.rejects(library.pull(`${host}/small:1`, { signal }), { message: /pull access denied/ });
    await t.rejects(library.pull(`${host}/small:1`, { auth: { ...auth, password: 'x' }, signal }), {
      message: /denied/,
    });
    t.ok(await library.pull(`${host}/small:1`, { auth, signal }));
    const configured = openLibrary(t, { configs: { [host]: { tls: { insecure_skip_verify: true }, auth } } });
    t.ok(await configured.pull(`${host}/small:1`, { signal }));
  },
);

t.test(
  "a pull fetches a bearer token from the realm in the registry's challenge, using the supplied credential",
  withImageTools,
  async (t) => {
    const { ca, server: issuer } = await testCertificates();
    const asked: string[] = [];
    const encode = (value: object): string => Buffer.from(JSON.stringify(value)).toString('base64url');
    const tokens = createServer((request, response) => {
      const { searchParams } = new URL(request.url ?? '', 'http://localhost');
      const scope = searchParams.get('scope') ?? '';
      asked.push(`${request.headers.authorization} ${searchParams.get('service')} ${scope}`);
      const [type, name, actions = ''] = scope.split(':');
      const x5c = [issuer.cert.replace(/-----.*?-----|\n/g, '')];
      const now = Math.floor(Date.now() / 1000);
      const claims = {
        iss: 'test-issuer',
        aud: 'test-registry',
        sub: 'alice',
        jti: randomBytes(8).toString('hex'),
        iat: now,
        nbf: now - 10,
        exp: now + 60,
        access: [{ type, name, actions: actions.split(',') }],
      };
      const signed = `${encode({ typ: 'JWT', alg: 'ES256', x5c })}.${encode(claims)}`;
      const signature = createSign('sha256').update(signed).sign({ key: issuer.key, dsaEncoding: 'ieee-p1363' });
      response.end(JSON.stringify({ token: `${signed}.${signature.toString('base64url')}` }));
    });
    t.teardown(() => void tokens.close());
    await new Promise<void>((resolve) => tokens.listen(0, '127.0.0.1', resolve));
    const realm = `http://127.0.0.1:${(tokens.address() as AddressInfo).port}/token`;
    const { host } = await openRegistry(t, { token: { realm, ca } });
    await copyImage(await buildImage(temporaryDirectory(t), 'small', small), `docker://${host}/team/small:1`);
    asked.length = 0;
    const auth = { username: 'alice', password: 'secret' };
    t.ok(await openLibrary(t).pull(`${host}/team/small:1`, { auth, signal }));
    const basic = `Basic ${Buffer.from('alice:secret').toString('base64')}`;
    // Only one token is requested: the token fetched for the manifest is reused for the blobs.
    t.same(asked, [`${basic} test-registry repository:team/small:pull`]);
  },
);

t.test('a pull resumes a layer download at the byte where the connection broke', withImageTools, async (t) => {
  const registry = await openRegistry(t);
  const size = 6 << 20;
  const image = await buildImage(temporaryDirectory(t), 'large', {
    layers: [[{ name: 'noise', text: randomBytes(size) }]],
  });
  await copyImage(image, `docker://${registry.host}/large:1`);
  const way = await openUnsteadyWay(t, registry.host, [2 << 20, 2 << 20]);
  const library = openLibrary(t);
  t.ok(await library.pull(`${way.host}/large:1`, { signal }));
  t.ok(way.receivedBytes() < size * 1.2, `${way.receivedBytes()} bytes came for ${size}`);
});

t.test(
  'nodes that share an image store and pull the same image concurrently download it only once',
  withImageTools,
  async (t) => {
    const registry = await openRegistry(t);
    const size = 6 << 20;
    const recipe = { layers: [[{ name: 'noise', text: randomBytes(size) }]] };
    await copyImage(await buildImage(temporaryDirectory(t), 'large', recipe), `docker://${registry.host}/large:1`);
    const way = await openUnsteadyWay(t, registry.host, []);
    const directory = temporaryDirectory(t);
    const nodes = Array.from({ length: 3 }, () => openImageLibrary({ directory, clock: systemClock }));
    t.teardown(() => Promise.all(nodes.map((node) => node.close())));
    const ids = await Promise.all(nodes.map((node) => node.pull(`${way.host}/large:1`, { signal })));
    t.equal(new Set(ids).size, 1);
    t.ok(way.receivedBytes() < size * 1.2, `${way.receivedBytes()} bytes came for ${size}`);
  },
);

t.test('a pull fails if a layer in the registry does not match its digest', withImageTools, async (t) => {
  const directory = temporaryDirectory(t);
  const { host } = await openRegistry(t, { directory });
  await copyImage(await buildImage(temporaryDirectory(t), 'small', small), `docker://${host}/small:1`);
  const blobs = join(directory, 'docker/registry/v2/blobs/sha256');
  const files = readdirSync(blobs, { recursive: true, encoding: 'utf8' }).filter((name) => name.endsWith('/data'));
  for (const name of files) {
    const path = join(blobs, name);
    const { size } = statSync(path);
    // Corrupt the layer, which is the smallest blob, by overwriting it with the same number of zero bytes.
    if (size === Math.min(...files.map((one) => statSync(join(blobs, one)).size)))
      writeFileSync(path, Buffer.alloc(size));
  }
  const library = openLibrary(t);
  await t.rejects(library.pull(`${host}/small:1`, { signal }), { code: 'IMAGE_PULL_FAILED', message: /corrupt/ });
  t.same(library.list(), []);
});

t.test(
  'a pull tries the mirror first, and falls back to the registry for an image that the mirror lacks',
  withImageTools,
  async (t) => {
    const [mirror, own] = [await openRegistry(t), await openRegistry(t)];
    const directory = temporaryDirectory(t);
    await copyImage(await buildImage(directory, 'small', small), `docker://${mirror.host}/library/mirrored:1`);
    await copyImage(await buildImage(directory, 'other', small), `docker://${own.host}/other:1`);
    const endpoint = [`http://${mirror.host}`];
    const library = openLibrary(t, { mirrors: { 'docker.io': { endpoint }, [own.host]: { endpoint } } });
    t.ok(await library.pull('mirrored:1', { signal }));
    t.same(library.list()[0]?.repo_tags, ['docker.io/library/mirrored:1']);
    t.ok(await library.pull(`${own.host}/other:1`, { signal }));
  },
);

t.test(
  'the image library loads Docker and OCI archives, and frees the blobs of an image when the image is removed',
  withImageTools,
  async (t) => {
    const directory = temporaryDirectory(t);
    const image = await buildImage(directory, 'small', small);
    const [docker, oci, nameless] = ['docker.tar', 'oci.tar', 'nameless.tar'].map((name) => join(directory, name));
    await copyImage(image, `docker-archive:${docker}:example.com/docker:1`);
    await copyImage(image, `oci-archive:${oci}:example.com/oci:1`);
    await copyImage(image, `oci-archive:${nameless}`);
    const library = openLibrary(t);
    t.same(await library.load(docker ?? ''), ['example.com/docker:1']);
    t.same(await library.load(oci ?? ''), ['example.com/oci:1']);
    await t.rejects(library.load(nameless ?? ''), { code: 'IMAGE_NAME_INVALID' });
    t.same(await library.load(nameless ?? '', 'given'), ['docker.io/library/given:latest']);
    writeFileSync(join(directory, 'text'), 'no archive at all');
    await t.rejects(library.load(join(directory, 'text')), { code: 'IMAGE_ARCHIVE_INVALID' });
    await t.rejects(library.load(join(directory, 'absent')), { code: 'IMAGE_ARCHIVE_INVALID', message: /ENOENT/ });
    t.equal(library.list().length, 1, 'it is one image under three names');
    await library.remove('given');
    t.same(library.list(), []);
    t.equal(library.store.usedBytes(), 0);
  },
);
