/**
 * Tests `--egress-selector-config-file`, which routes the API server's connections to the cluster network through a
 * proxy.
 */
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { connect, createServer as createTcpServer, type AddressInfo, type Server } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import t, { type Test } from 'tap';
import { type ClusterDial, apiServerOptionTable, apiServerOptions } from '@flotilla/apiserver';
import { errorMessageOf, parseOptions } from '@flotilla/base';
import { createAuthority } from '../support/certificates.ts';

const directory = mkdtempSync(join(tmpdir(), 'flotilla-egress-'));
t.teardown(() => rmSync(directory, { recursive: true }));
const identity = await (await createAuthority()).server([{ type: 'ip', value: '127.0.0.1' }]);
const [cert, key] = [join(directory, 'cert'), join(directory, 'key')];
writeFileSync(cert, identity.cert);
writeFileSync(key, identity.key);

async function dialOf(configuration: string): Promise<ClusterDial | undefined> {
  const file = join(directory, 'egress.yaml');
  writeFileSync(file, configuration);
  const argv = [`--tls-cert-file=${cert}`, `--tls-private-key-file=${key}`, `--egress-selector-config-file=${file}`];
  return (await apiServerOptions(parseOptions(apiServerOptionTable, { argv, env: {} }))).dialCluster;
}

const configured = (transport: string): string => `apiVersion: apiserver.k8s.io/v1beta1
kind: EgressSelectorConfiguration
egressSelections:
- name: cluster
  connection: { proxyProtocol: HTTPConnect, transport: { ${transport} } }`;

async function listening(test: Test, server: Server, where: string | number): Promise<Server> {
  if (typeof where === 'string') server.listen(where);
  else server.listen(where, '127.0.0.1');
  await once(server, 'listening');
  test.teardown(() => server.close());
  return server;
}

/** Creates an HTTP CONNECT proxy that records each requested target in `asked` and can reach only the host `node-1`. */
function connectProxy(asked: string[]): Server {
  return createServer().on('connect', ({ url = '' }, client) => {
    asked.push(url);
    const [host, port] = url.split(':');
    if (host !== 'node-1') return client.end('HTTP/1.1 502 Bad Gateway\r\n\r\n');
    const upstream = connect(Number(port), '127.0.0.1', () => {
      client.write('HTTP/1.1 200 OK\r\n\r\n');
      upstream.pipe(client).pipe(upstream);
    });
    return client;
  });
}

t.test(
  'the API server connects to the cluster network through the proxy in its EgressSelectorConfiguration',
  async (t) => {
    const greeter = await listening(
      t,
      createTcpServer((socket) => socket.end('hello')),
      0,
    );
    const { port } = greeter.address() as AddressInfo;
    const asked: string[] = [];
    const socketPath = join(directory, 'proxy.sock');
    await listening(t, connectProxy(asked), socketPath);
    const overTcp = (await listening(t, connectProxy(asked), 0)).address() as AddressInfo;
    for (const transport of [`uds: { udsName: ${socketPath} }`, `tcp: { url: http://127.0.0.1:${overTcp.port} }`]) {
      const dial = await dialOf(configured(transport));
      t.equal(await text((await dial?.({ host: 'node-1', port })) ?? Readable.from([])), 'hello');
      t.match(await dial?.({ host: 'nobody', port }).catch(errorMessageOf), /the egress proxy responded with 502/);
    }
    t.same(asked, [`node-1:${port}`, `nobody:${port}`, `node-1:${port}`, `nobody:${port}`]);
  },
);

t.test(
  'an invalid or unsupported EgressSelectorConfiguration is rejected with a message that names the problem',
  async (t) => {
    const refusals: readonly (readonly [string, RegExp])[] = [
      ['kind: Pod', /egress.yaml:1: kind must be EgressSelectorConfiguration/],
      [configured('uds: { udsName: /a }, tcp: { url: http://b }'), /uds or tcp, and not both/],
      [configured('tcp: { url: "http://b", tlsConfig: { caBundle: /nowhere } }'), /\/nowhere/],
      [
        configured('uds: { udsName: /a }').replace('HTTPConnect', 'GRPC'),
        /proxyProtocol must be one of Direct, HTTPConnect/,
      ],
    ];
    for (const [configuration, message] of refusals)
      t.match(await dialOf(configuration).catch(errorMessageOf), message);
  },
);
