/** Tests that the responses of the local registry follow the OCI distribution specification. */
import { once } from 'node:events';
import { mkdirSync } from 'node:fs';
import { connect, createServer, type AddressInfo } from 'node:net';
import { PassThrough, Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { type IncomingMessage, request } from 'node:http';
import { needs } from '@flotilla/base/test/support/machine-abilities';
import { until } from '@flotilla/base/test/support/until';
import t, { type Test } from 'tap';
import { createManualClock } from '@flotilla/base';
import { describeFailure, onLinux } from '@flotilla/base/test/support/bench';
import { startRegistryServer } from '@flotilla/oci/server';
import { createUploads } from '../../dist/server/uploads.js';
import { createImage, createIndex, mediaTypes, damage, openLibrary, sha256, signal } from '../support/library.ts';

const image = await createImage({ layers: [[{ name: 'file' }]] });

async function start(t: Test) {
  const clock = createManualClock();
  const bench = openLibrary(t, { clock });
  const server = await startRegistryServer({ directory: bench.directory, port: 0, clock });
  t.teardown(() => server.close());
  /**
   * Sends a request to the registry. Returns the status, body and headers of the response, without the headers that
   * every response has.
   */
  const send = async (method: string, path: string, body: string | Buffer = '', headers = {}) => {
    const call = request(new URL(path, `http://127.0.0.1:${server.port}/v2/team/web/`), {
      method,
      headers,
      agent: false,
    }).end(body);
    const [response] = (await once(call, 'response')) as [IncomingMessage];
    const { date: _, connection: __, 'docker-distribution-api-version': version, ...others } = response.headers;
    if (version !== 'registry/2.0') throw new Error('the answer has no API version');
    return { status: response.statusCode, body: await text(response), ...others };
  };
  return { ...bench, clock, server, send, host: `localhost:${server.port}` };
}

const empty = { body: '', 'content-length': '0' };
const created = (kind: string, digest: string) => ({
  status: 201,
  ...empty,
  location: `/v2/team/web/${kind}/${digest}`,
  'docker-content-digest': digest,
});
const describeError = ({ status, body }: { status: number | undefined; body: string }): string => {
  const [{ code, message }] = (JSON.parse(body) as { errors: [{ code: string; message: string }] }).errors;
  return `${status} ${code}: ${message}`;
};

t.test(
  'the local registry accepts a blob in chunks, in a single request or as a mount, and serves it by digest',
  onLinux,
  async (t) => {
    const { send, list } = await start(t);
    const begun = await send('POST', 'blobs/uploads/');
    const { location = '' } = begun;
    const progress = { ...empty, location, 'docker-upload-uuid': location.replace('/v2/team/web/blobs/uploads/', '') };
    t.strictSame(begun, { ...progress, status: 202, range: '0-0' });
    t.strictSame(await send('PATCH', location, 'abc', { 'content-range': '0-2' }), {
      ...progress,
      status: 202,
      range: '0-2',
    });
    t.strictSame(await send('GET', location), { ...progress, status: 204, range: '0-2' });
    t.equal(
      describeError(await send('PATCH', location, 'd', { 'content-range': '4-4' })),
      '416 BLOB_UPLOAD_INVALID: the next chunk must begin at byte 3',
    );
    const digest = sha256('abcd');
    t.strictSame(await send('PUT', `${location}?digest=${digest}`, 'd'), created('blobs', digest));
    t.strictSame(await send('POST', `blobs/uploads/?digest=${sha256('x')}`, 'x'), created('blobs', sha256('x')));
    t.strictSame(await send('POST', `blobs/uploads/?mount=${digest}`), created('blobs', digest));
    const blob = {
      status: 200,
      'content-type': 'application/octet-stream',
      'content-length': '4',
      'docker-content-digest': digest,
    };
    t.strictSame(
      [await send('GET', `blobs/${encodeURIComponent(digest)}`), await send('HEAD', `blobs/${digest}`)],
      [
        { ...blob, body: 'abcd' },
        { ...blob, body: '' },
      ],
    );

    const { location: other = '' } = await send('POST', `blobs/uploads/?mount=${sha256('absent')}`);
    await send('PATCH', other, 'abandoned');
    t.strictSame([await send('DELETE', other), list('blobs/sha256').length], [{ status: 204, ...empty }, 2]);
    for (const gone of [location, other])
      t.match(describeError(await send('GET', gone)), /^404 BLOB_UPLOAD_UNKNOWN: there is no upload [\w-]{36}$/);
  },
);

t.test(
  'a manifest or index pushed to the local registry becomes an image in the image store, under its tag and its digest',
  onLinux,
  async (t) => {
    const { send, store, host, clock, list, library } = await start(t);
    for (const bytes of image.blobs.slice(1)) await send('POST', `blobs/uploads/?digest=${sha256(bytes)}`, bytes);
    const index = createIndex(image.manifest);
    t.equal(
      describeError(await send('PUT', 'manifests/all', index)),
      `400 MANIFEST_BLOB_UNKNOWN: there is no manifest ${image.digest}`,
    );
    t.strictSame(await send('PUT', `manifests/${image.digest}`, image.manifest), created('manifests', image.digest));
    t.strictSame(await send('PUT', 'manifests/all', index), created('manifests', sha256(index)));
    const record = {
      id: image.id,
      manifest: image.digest,
      size: image.size,
      isPulled: false,
      createdAtMs: clock.wallMs(),
    };
    const name = `${host}/team/web:all`;
    t.strictSame(
      store.list().find((one) => one.name === name),
      { ...record, name, index: sha256(index) },
    );
    t.strictSame([store.list().length, list('holds'), clock.pending], [3, [], 0]);
    const document = (bytes: Buffer, type: string) => ({
      status: 200,
      body: String(bytes),
      'content-type': type,
      'content-length': String(bytes.length),
      'docker-content-digest': sha256(bytes),
    });
    t.strictSame(await send('GET', 'manifests/all'), document(index, mediaTypes.index));
    t.strictSame(await send('GET', `manifests/${image.digest}`), document(image.manifest, mediaTypes.manifest));
    await library.tag(name, `${host}/team/web:plain`);
    t.strictSame(
      await send('GET', 'manifests/plain'),
      document(image.manifest, mediaTypes.manifest),
      'a new tag has no index',
    );
    await library.push(`${host}/team/web:plain`, { auth: undefined, signal, report() {} });
    t.equal(await library.pull(`${host}/team/web:plain`, { signal }), image.id, 'our own client gets along with it');
  },
);

t.test(
  'the local registry lists repositories and tags in pages, and omits the images of other registries',
  onLinux,
  async (t) => {
    const { send, add, host } = await start(t);
    for (const name of ['team/web:c', 'team/web:a', 'team/web:b', `team/web@${image.digest}`, 'db:z'])
      await add(`${host}/${name}`, image);
    await add(`${host}0/private:1`, image);
    const page = async (path: string) => {
      const answer = await send('GET', path);
      return [JSON.parse(answer.body) as unknown, Reflect.get(answer, 'link') as unknown];
    };
    const tags = (...names: string[]) => ({ name: 'team/web', tags: names });
    t.strictSame(await page('/v2/_catalog'), [{ repositories: ['db', 'team/web'] }, undefined]);
    t.strictSame(await page('tags/list?n=2'), [tags('a', 'b'), '</v2/team/web/tags/list?n=2&last=b>; rel="next"']);
    t.strictSame(
      [await page('tags/list?n=1&last=b'), await page('tags/list?n=0')],
      [
        [tags('c'), undefined],
        [tags(), undefined],
      ],
    );
    t.strictSame(await send('GET', '/v2'), {
      status: 200,
      body: '{}',
      'content-type': 'application/json',
      'content-length': '2',
    });
  },
);

t.test(
  'the local registry returns each error with the HTTP status and the error code of the distribution specification',
  onLinux,
  async (t) => {
    const { send, host } = await start(t);
    const absent = sha256('absent');
    const cases: readonly (readonly [Parameters<typeof send>, string])[] = [
      [['GET', '/x/v2/'], '404 NAME_UNKNOWN: /x/v2/ is not served'],
      [['GET', '/x/v2/a/tags/list'], '404 NAME_UNKNOWN: /x/v2/a/tags/list is not served'],
      [['GET', 'manifests/a@b'], '404 NAME_UNKNOWN: /v2/team/web/manifests/a@b is not served'],
      [['GET', 'tags/list'], '404 NAME_UNKNOWN: there is no repository team/web'],
      [['GET', 'manifests/1'], `404 MANIFEST_UNKNOWN: there is no image ${host}/team/web:1`],
      [['GET', `blobs/${absent}`], `404 BLOB_UNKNOWN: there is no blob ${absent}`],
      [['GET', `blobs/${absent}0`], `400 DIGEST_INVALID: "${absent}0" is not a sha256 digest`],
      [['GET', `blobs/0${absent}`], `400 DIGEST_INVALID: "0${absent}" is not a sha256 digest`],
      [['POST', 'blobs/uploads/?digest=x', 'absent'], `400 DIGEST_INVALID: the blob's digest is ${absent}, not "x"`],
      [
        ['GET', 'manifests/-'],
        `400 NAME_INVALID: couldn't parse image name "${host}/team/web:-": invalid reference format: "-" is not a valid tag`,
      ],
      [['PUT', `manifests/${absent}`, image.manifest], `400 DIGEST_INVALID: the manifest's digest is ${image.digest}`],
      [
        ['PUT', 'manifests/1', image.manifest],
        `400 MANIFEST_BLOB_UNKNOWN: there is no blob ${image.id} of ${image.config.length} bytes`,
      ],
      [['DELETE', 'manifests/1'], '405 UNSUPPORTED: DELETE is not supported: `flotilla image rm` removes an image'],
      [['POST', 'manifests/1'], '405 UNSUPPORTED: POST is not supported'],
      [
        ['GET', '/v2/', '', { host: 'example.com' }],
        '403 DENIED: this registry is served only as localhost, and not to web pages',
      ],
      [
        ['GET', '/v2/', '', { forwarded: 'for=x' }],
        '403 DENIED: this registry is not served through a proxy: connect to it directly',
      ],
    ];
    for (const [call, expected] of cases) t.equal(describeError(await send(...call)), expected);
  },
);

t.test(
  'the local registry rejects an oversized manifest or config, and returns 500 when the image store fails',
  onLinux,
  async (t) => {
    const { send, store } = await start(t);
    const large = await createImage({ config: { Cmd: [' '.repeat(4 << 20)] } });
    await store.writeBlob(large.config);
    const put = async (body: Buffer) => describeError(await send('PUT', 'manifests/1', body));
    t.equal(await put(large.manifest), "413 SIZE_INVALID: the image's config is too large");
    t.equal(await put(large.config), '413 SIZE_INVALID: the manifest is too large');
    t.match(await put(large.config.subarray(0, 4 << 20)), /^400 MANIFEST_INVALID: /);
    mkdirSync(store.blobPath(sha256('x')));
    t.match(describeError(await send('POST', `blobs/uploads/?digest=${sha256('x')}`, 'x')), /^500 UNKNOWN: EISDIR/);
  },
);

t.test(
  'the local registry listens on both 127.0.0.1 and ::1, and closes open connections when it stops',
  needs('Linux', 'IPv6'),
  async (t) => {
    const { server, directory, clock } = await start(t);
    const socket = connect(server.port, '::1');
    await once(socket, 'connect');
    await Promise.all([server.close(), once(socket.resume(), 'close').catch(String)]);
    const squatter = createServer().listen(0, '::1');
    t.teardown(() => void squatter.close());
    await once(squatter, 'listening');
    const { port } = squatter.address() as AddressInfo;
    await t.rejects(startRegistryServer({ directory, port, clock }), { code: 'EADDRINUSE' });
    await t.rejects(once(connect(port, '127.0.0.1'), 'connect'), { code: 'ECONNREFUSED' });
  },
);

t.test(
  'the local registry rejects concurrent chunks of one upload, and discards an upload that has been idle for an hour',
  async (t) => {
    const clock = createManualClock();
    const { store, list } = openLibrary(t, { clock });
    const uploads = createUploads(store, clock);
    const [id, slow] = [uploads.begin(), new PassThrough()];
    const appending = uploads.append(id, slow);
    slow.write('a');
    await until(() => uploads.sizeOf(id), { equals: 1 });
    t.equal(
      await describeFailure(uploads.append(id, Readable.from([]))),
      'BLOB_UPLOAD_INVALID: another chunk is being uploaded',
    );
    slow.destroy(new Error('the client left'));
    await t.rejects(appending, { message: 'the client left' });
    t.throws(() => uploads.sizeOf(id), { code: 'BLOB_UPLOAD_UNKNOWN' });

    const [digest, idle] = [await store.writeBlob(Buffer.from('abc')), uploads.begin()];
    uploads.hold(sha256('coming'));
    t.strictSame(
      [await uploads.holdIfPresent(digest), await uploads.holdIfPresent(sha256('coming')), list('holds').length],
      [3, undefined, 2],
    );
    await clock.advance(3_599_999);
    await uploads.holdIfPresent(digest);
    t.equal(uploads.sizeOf(idle), 0);
    await clock.advance(1);
    t.throws(() => uploads.sizeOf(idle), { code: 'BLOB_UPLOAD_UNKNOWN' });
    t.equal(list('holds').length, 1, 'each use of a blob renews its hold');
    for (let count = 0; count < 1000; count++) uploads.begin();
    t.equal(await describeFailure(() => uploads.begin()), 'TOOMANYREQUESTS: too many uploads are in progress');
    uploads.close();
    t.strictSame([list('holds'), clock.pending], [[], 0]);
  },
);

t.test('the registry reports a damaged blob as missing, so that a push replaces it', async (t) => {
  const { store, clock } = openLibrary(t);
  const uploads = createUploads(store, clock);
  t.teardown(() => uploads.close());
  const digest = await store.writeBlob(Buffer.from('abc'));
  t.equal(await uploads.holdIfPresent(digest), 3);
  damage(store.blobPath(digest));
  t.equal(await uploads.holdIfPresent(digest), undefined);
  await uploads.append(uploads.begin(), Readable.from([Buffer.from('abc')]), digest);
  t.equal(await uploads.holdIfPresent(digest), 3);
});
