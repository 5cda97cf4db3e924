/**
 * Tests the local registry server, which lets tools such as skopeo push images into the machine's image store: pushes,
 * blob uploads and access control.
 */
import { execFile, execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { systemClock } from '@flotilla/base';
import { openImageLibrary } from '@flotilla/oci';
import { startRegistryServer } from '@flotilla/oci/server';
import { needs } from '@flotilla/base/test/support/machine-abilities';
import t, { type Test } from 'tap';
import { buildImage, temporaryDirectory, withImageTools } from './support/image-bench.ts';

const run = promisify(execFile);
const digestOf = (text: string): string => `sha256:${createHash('sha256').update(text).digest('hex')}`;
const linux = { skip: process.platform !== 'linux' && 'needs Linux' };

async function start(t: Test) {
  const options = { directory: temporaryDirectory(t), clock: systemClock };
  const server = await startRegistryServer({ ...options, port: 0 });
  const library = openImageLibrary(options);
  t.teardown(() => Promise.all([server.close(), library.close()]));
  const host = `localhost:${server.port}`;
  const send = async (method: string, path: string, more: RequestInit = {}) => {
    const response = await fetch(new URL(path, `http://${host}/v2/team/web/`), { method, ...more });
    return { status: response.status, headers: Object.fromEntries(response.headers), text: await response.text() };
  };
  const files = (folder: string) => readdirSync(join(options.directory, folder));
  return { ...options, server, library, host, send, files };
}

void t.test(
  'an image that skopeo pushes to the local registry appears in the image store and is served back unchanged',
  withImageTools,
  async (t) => {
    const { directory, library, host, send, files } = await start(t);
    const name = `${host}/team/web`;
    const copy = (...args: string[]) =>
      run('skopeo', ['--insecure-policy', 'copy', '--src-tls-verify=false', '--dest-tls-verify=false', ...args]);
    const push = async (architecture: string, ...flags: string[]) => {
      const layers = [[{ name: 'file', text: architecture }]];
      await copy(...flags, await buildImage(directory, architecture, { layers, architecture }), `docker://${name}:dev`);
      const { headers, text } = await send('GET', 'manifests/dev');
      const platform = { os: 'linux', architecture };
      const descriptor = { mediaType: headers['content-type'], digest: digestOf(text), size: text.length, platform };
      return { id: library.find(`${name}:dev`)?.image.id, descriptor };
    };
    const foreign = await push('s390x', '--format=v2s2');
    const own = await push(process.arch === 'x64' ? 'amd64' : process.arch);
    t.not(own.id, foreign.id, 'the tag has moved');
    t.same(files('holds'), []);

    const indexOf = (...manifests: object[]): string => JSON.stringify({ schemaVersion: 2, manifests });
    t.match(await send('PUT', 'manifests/all', { body: indexOf(foreign.descriptor) }), {
      status: 400,
      text: 'no match for platform',
    });
    const body = indexOf(foreign.descriptor, own.descriptor);
    t.match(await send('PUT', 'manifests/all', { body }), { status: 201 });
    t.equal(library.find(`${name}:all`)?.image.id, own.id);
    await library.pull(`${name}:all`, { signal: new AbortController().signal });
    await library.store.sweep();
    t.equal((await send('GET', 'manifests/all')).text, body, 'an index outlasts a pull and a sweep');
    await copy('--all', `docker://${name}:all`, `dir:${directory}/copy`);

    await library.tag(`${name}:dev`, 'private:1');
    t.equal((await send('GET', '/v2/_catalog')).text, '{"repositories":["team/web"]}');
    t.match(await send('GET', 'tags/list?n=1'), { text: '["all"]', headers: { link: 'last=all' } });
    t.match(await send('GET', 'tags/list?last=all'), { text: '["dev"]' });
  },
);

void t.test(
  'the local registry verifies uploads, protects them from garbage collection, and leaves no files after it closes',
  linux,
  async (t) => {
    const { library, server, send, files } = await start(t);
    const begin = async (): Promise<string> => {
      const { location = '' } = (await send('POST', 'blobs/uploads/')).headers;
      t.match(await send('PATCH', location, { body: 'ab' }), { status: 202, headers: { range: '0-1' } });
      return location;
    };
    const [upload, digest] = [await begin(), digestOf('abc')];
    await library.store.sweep();
    t.match(await send('PATCH', upload, { body: 'c', headers: { 'content-range': '5-5' } }), { status: 416 });
    t.match(await send('PUT', `${upload}?digest=${digest}`, { body: 'c' }), { status: 201 });
    t.match(await send('POST', `blobs/uploads/?digest=${digest}`, { body: 'bad' }), { text: 'DIGEST_INVALID' });
    t.match(await send('POST', 'blobs/uploads/?mount=sha256:../../names'), { text: 'DIGEST_INVALID' });
    await library.store.sweep();
    t.equal((await send('GET', `blobs/${digest}`)).text, 'abc');

    const config = { mediaType: 'application/vnd.oci.image.config.v1+json', digest: digestOf('{}'), size: 2 };
    for (const [body, text] of [
      [JSON.stringify({ config, layers: [] }), 'MANIFEST_BLOB_UNKNOWN'],
      ['{', 'MANIFEST_INVALID'],
      [' '.repeat(5 << 20), 'SIZE_INVALID'],
    ] as const)
      t.match(await send('PUT', 'manifests/dev', { body }), { text });
    await begin();
    await server.close();
    await library.store.sweep();
    t.same(['blobs/sha256', 'holds', 'names'].flatMap(files), []);
  },
);

void t.test(
  'the local registry denies a GET from a web page and a request that a proxy has forwarded',
  linux,
  async (t) => {
    const { send, files } = await start(t);
    const get = (headers: Record<string, string>) => send('GET', `blobs/${digestOf('absent')}`, { headers });
    for (const headers of [
      { 'sec-fetch-site': 'cross-site' },
      { 'sec-fetch-site': 'same-site' },
      { 'x-forwarded-for': '10.244.0.7' },
      { forwarded: 'for=10.244.0.7' },
    ])
      t.match(await get(headers), { status: 403 }, JSON.stringify(headers));
    t.match(await get({ 'sec-fetch-site': 'none' }), { status: 404 }, 'the user may type its address into a browser');
    t.same(files('holds'), [], 'asking for a blob that does not exist leaves no file');
  },
);

void t.test(
  'the local registry denies requests from other users of the machine and from web pages',
  needs('Linux', 'other users', 'bash'),
  async (t) => {
    const { host, server, send, files } = await start(t);
    const path = `/v2/web/blobs/uploads/?digest=${digestOf('')}`;
    const post = async (uid: number, ...flags: string[]) =>
      (await run('curl', ['-sXPOST', '--noproxy', '*', '-w%{http_code}', ...flags, host + path], { uid })).stdout;
    // The client sends a request and closes its socket while `execFileSync` blocks the server. The kernel lists a
    // closed socket as owned by root, so the server must not mistake this request for one from root.
    const request = `POST ${path} HTTP/1.1\r\nHost: ${host}\r\n\r\n`;
    execFileSync('bash', ['-c', `printf %s "$0" >/dev/tcp/127.0.0.1/${server.port}; sleep 0.1`, request], {
      uid: 65_534,
    });
    t.match(await post(65_534), /only the user who runs the cluster.*403/);
    t.match(await post(0, '-HOrigin: https://example.com'), /403$/);
    t.match(await post(0, '-HHost: example.com'), /403$/);
    t.match(await send('GET', '/v2/'), { status: 200 });
    t.same(files('blobs/sha256'), []);
    t.equal(await post(0), '201');
  },
);
