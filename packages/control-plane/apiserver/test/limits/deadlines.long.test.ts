/** Tests the documented time limits that run on the real clock, from both sides. All attempts wait at the same time. */
import { once } from 'node:events';
import { connect as connectHttp2 } from 'node:http2';
import { connect } from 'node:net';
import { setTimeout as delay } from 'node:timers/promises';
import { connect as connectTls } from 'node:tls';
import { dialTcp } from '@flotilla/base';
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import t from 'tap';
import { serverAccess } from '../../dist/aggregation/server-access.js';
import { startCluster } from '../support/cluster.ts';
import { startJsonServer } from '../support/json-server.ts';
import { configMap, configMaps } from '../support/objects.ts';
import { outside } from '../support/outside.ts';

t.test(
  'a client or a server may take as long as the docs say, and no longer',
  { ...fullSizeOnly, timeout: 300_000 },
  async (t) => {
    const cluster = await startCluster();
    const aggregated = await startJsonServer(await cluster.authority.server([{ type: 'dns', value: 'api.a.svc' }]));
    t.teardown(() => Promise.all([cluster.stop(), aggregated.close()]));
    const tls = { ca: cluster.authority.ca, servername: 'localhost', ...cluster.admin };

    /** Sends the body of a request after a pause, and returns true if the request is served. */
    const isServedAfter = async (ms: number, headers: object, body: string | Buffer): Promise<boolean> => {
      const session = connectHttp2(`https://${cluster.server.address}`, tls);
      const stream = session.request({ ':method': 'POST', ...headers }).on('error', () => undefined);
      let status: unknown;
      stream.once('response', (head) => (status = head[':status']));
      const closed = new Promise((resolve) => stream.resume().once('close', resolve).once('end', resolve));
      await delay(ms);
      if (!stream.closed) stream.end(body);
      await closed;
      session.destroy();
      return status === 200 || status === 201;
    };
    const isSecuredAfter = async (ms: number): Promise<boolean> => {
      const socket = connect(Number(cluster.server.address.split(':')[1]), '127.0.0.1').on('error', () => undefined);
      await delay(ms);
      if (socket.destroyed) return false;
      const isSecured = await once(connectTls({ ...tls, socket }), 'secureConnect').then(
        () => true,
        () => false,
      );
      socket.destroy();
      return isSecured;
    };
    const isDiscoveredAfter = async (ms: number): Promise<boolean> => {
      aggregated.answer(`/${ms}`, () => delay(ms, {}));
      const reader = { get: async () => ({ spec: { type: 'ExternalName', externalName: '127.0.0.1' } }) };
      const service = { namespace: 'a', name: 'api', port: Number(new URL(aggregated.url).port) };
      const spec = { service, caBundle: btoa(cluster.authority.ca) };
      const access = serverAccess(spec as never, { dial: dialTcp, outside, reader, certificate: {} } as never);
      return access.ask(`/${ms}`).then(
        () => true,
        () => false,
      );
    };
    const grpc = { ':path': '/flotilla.v1.Lease/LeaseGrant', 'content-type': 'application/grpc', te: 'trailers' };
    const rest = { ':path': `${configMaps}?dryRun=All` };
    const limits: readonly (readonly [
      subject: string,
      belowMs: number,
      aboveMs: number,
      (ms: number) => Promise<boolean>,
    ])[] = [
      ['a REST body', 55_000, 65_000, (ms) => isServedAfter(ms, rest, JSON.stringify(configMap('a')))],
      ['a gRPC request', 55_000, 80_000, (ms) => isServedAfter(ms, grpc, Buffer.of(0, 0, 0, 0, 2, 8, 60))],
      ['a TLS handshake', 26_000, 34_000, isSecuredAfter],
      ["an aggregated server's discovery", 3_000, 7_000, isDiscoveredAfter],
    ];
    const check = async ([subject, belowMs, aboveMs, attempt]: (typeof limits)[number]): Promise<void> => {
      t.strictSame(await Promise.all([attempt(belowMs), attempt(aboveMs)]), [true, false], subject);
    };
    await Promise.all(limits.map(check));
  },
);
