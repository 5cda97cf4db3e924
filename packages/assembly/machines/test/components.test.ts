/** Tests two components of a machine with real sockets and files: the loopback API load balancer and log rotation. */
import { once } from 'node:events';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { createServer, get } from 'node:https';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { type Clock, silentLogger, systemClock } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
import { certificateFiles, ensureClusterCertificates, loadComponent, startComponent } from '@flotilla/cluster';
import { reservePort } from '@flotilla/wire/test/support/reserve-ports';
import t, { type Test } from 'tap';
import { machineCatalog } from '../dist/plan/catalog.js';

async function start(t: Test, kind: string, options: object, clock = systemClock): Promise<void> {
  const context = { env: {}, clock, logger: () => silentLogger, shared: {} };
  const started = await startComponent(await loadComponent(machineCatalog, kind), { options, argv: [] }, context);
  t.teardown(() => started.close?.());
}

void t.test(
  'the loopback balancer closes its connections to an unresponsive API server, and switches back to the local one when it recovers',
  async (t) => {
    const [stateDirectory, servername] = [t.testdir({ pki: {} }), 'kubernetes.default.svc'];
    const directory = join(stateDirectory, 'pki');
    const specs = [
      { id: 'api', subject: { commonName: 'api' }, purpose: { type: 'server', hosts: [servername] } },
    ] as const;
    await ensureClusterCertificates({ directory, clusterName: 'test', specs, nowMs: Date.now() });
    const [authorityFile, files] = [certificateFiles(directory, 'ca').certificate, certificateFiles(directory, 'api')];
    const silent = new Set<string>();
    const serve = async (name: string): Promise<string> => {
      const tls = { cert: readFileSync(files.certificate), key: readFileSync(files.key) };
      const server = createServer(tls, ({ url }, response) => {
        if (url === '/watch') response.write(name);
        else if (!silent.has(name)) response.end(name);
      }).listen(0, '127.0.0.1');
      t.teardown(() => server.close().closeAllConnections());
      await once(server, 'listening');
      return `127.0.0.1:${(server.address() as AddressInfo).port}`;
    };
    const [own, other, port] = await Promise.all([serve('own'), serve('other'), reservePort()]);
    const serversFile = join(stateDirectory, 'api-servers.json');
    // Intervals are disabled so that only the probes can close a connection. The forwarder's own periodic check would
    // abort a handshake that a busy machine delays by 2 s.
    const clock: Clock = { ...systemClock, every: () => ({ cancel: () => undefined }) };
    await start(t, 'loopback-balancer', { port, stateDirectory, own, probePeriodMs: 200 }, clock);
    const ask = (path: string): Promise<string> =>
      new Promise((resolve, reject) => {
        const options = { host: '127.0.0.1', port, path, servername, ca: readFileSync(authorityFile), agent: false };
        get(options, (response) => resolve(text(response))).on('error', reject);
      });

    t.equal(await ask('/'), 'own');
    const watch = ask('/watch');
    writeFileSync(serversFile, JSON.stringify([other, own]));
    silent.add('own');
    await t.rejects(watch, { code: 'ECONNRESET' });
    t.equal(await ask('/'), 'other');
    silent.clear();
    await until(async () => (await ask('/')) === 'own', { pauseMs: 100 });
  },
);

void t.test('log rotation rotates a log that exceeds the size limit, and keeps two old files', async (t) => {
  const directory = t.testdir({
    'big.log': 'the newest',
    'big.log.1': 'older',
    'big.log.2': 'oldest',
    'small.log': 'few',
  });
  const read = (name: string): string => readFileSync(join(directory, name), 'utf8');
  await start(t, 'log-rotation', { directory, maxBytes: 5 });
  await until(() => read('big.log'), { equals: '' });
  t.same(['big.log.1', 'big.log.2', 'small.log'].map(read), ['the newest', 'older', 'few']);
  t.notOk(existsSync(join(directory, 'small.log.1')));
});
