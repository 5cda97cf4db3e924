/** Tests what `pods/proxy` changes in requests and responses. */
import { once } from 'node:events';
import { type OutgoingHttpHeaders, createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { gzipSync } from 'node:zlib';
import t from 'tap';
import { dialTcp } from '@flotilla/base';
import { startCluster } from '../support/cluster.ts';
import { pod, pods } from '../support/objects.ts';

let served: { body?: string | Buffer; headers?: OutgoingHttpHeaders } = {};
const backend = createServer(({ method, url }, response) =>
  response.writeHead(200, served.headers).end(served.body ?? `${method} ${url}`),
).listen(0, '127.0.0.1');
await once(backend, 'listening');
const { port } = backend.address() as AddressInfo;
const cluster = await startCluster({ dialCluster: () => dialTcp({ host: '127.0.0.1', port }) });
t.teardown(async () => {
  await cluster.stop();
  backend.close();
});
const client = cluster.client();
await client.create(pods, pod('web'));
await client.patch(`${pods}/web/status`, { status: { podIP: '10.1.2.3' } });
const proxy = `${pods}/web/proxy`;

function fetchPage(body: string | Buffer, headers: OutgoingHttpHeaders = {}) {
  served = { body, headers: { 'content-type': 'text/html', 'content-length': Buffer.byteLength(body), ...headers } };
  return client.get(`${proxy}/`);
}

t.test(
  'the pod proxy redirects a GET without a final slash, and forwards other methods, including OPTIONS',
  async (t) => {
    t.has(await client.get(`${proxy}?a=b`), { code: 301, headers: { location: `${proxy}/?a=b` } });
    for (const method of ['OPTIONS', 'POST']) t.equal((await client.send(proxy, { method })).text, `${method} /`);
    t.equal((await client.send(`${pods}/web`, { method: 'OPTIONS' })).code, 405);
  },
);

t.test("the pod proxy adds its prefix to the pod's own links and redirects, and changes nothing else", async (t) => {
  // Each @ marks a place for the prefix.
  const pages = [
    `<a title="à > b" href="@/x">é</a><IMG SRC='@/y'><form action = @/z>`,
    `<a href="x"><a href="//other/x"><a href="http://10.1.2.3:81/x"><a href="${proxy}/x"><a href>`,
    `href="/x" <a title="href='/x'" data-src="/x"><!-- <a href="/x"> -->`,
    `<script src="@/x">'<a href="/x">'</script><a href="@/">`,
    '<a href=@/>'.repeat(3000),
    '<a href=/>'.repeat(120_000),
    ...['<a ', '<!--', '<script ', '<a b="'].map((unclosed) => unclosed.repeat(100_000)),
  ];
  for (const page of pages)
    t.ok((await fetchPage(page.replaceAll('@', ''))).text === page.replaceAll('@', proxy), page.slice(0, 80));
  const link = '<a href=/x>';
  t.equal((await fetchPage(gzipSync(link), { 'content-encoding': 'gzip' })).text, `<a href=${proxy}/x>`);
  for (const headers of [{ 'content-encoding': 'other' }, { 'content-type': 'text/plain' }])
    t.has(await fetchPage(link, headers), { text: link, headers });
  for (const location of ['/x', 'http://10.1.2.3/x', 'http://10.1.2.3:80/x'])
    t.equal((await fetchPage('', { location })).headers.location, `${proxy}/x`);
});
