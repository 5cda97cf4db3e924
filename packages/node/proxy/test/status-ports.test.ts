/** Tests the answers on kube-proxy's loopback ports. */
import { createManualClock, silentLogger } from '@flotilla/base';
import { reservePort } from '@flotilla/wire/test/support/reserve-ports';
import t from 'tap';
import { type ProxyStatus, serveStatusPorts } from '../dist/status-ports.js';

t.test('the proxy is healthy from its first sync until a sync fails, and names its dataplane', async (t) => {
  const ports = { health: await reservePort(), mode: await reservePort() };
  let status: ProxyStatus = { mode: 'nftables', syncedAtMs: undefined, hasSyncFailed: false };
  t.teardown(await serveStatusPorts({ ports, status: () => status, clock: createManualClock(), logger: silentLogger }));
  const get = async (port: number, path: string) => {
    const response = await fetch(`http://127.0.0.1:${port}${path}`);
    return `${response.status} ${await response.text()}`;
  };
  t.match(await get(ports.health, '/healthz'), /^503 /);
  status = { ...status, syncedAtMs: 1000 };
  t.match(await get(ports.health, '/healthz'), /^200 {"lastUpdated":"1970-01-01T00:00:01.000Z"/);
  status = { ...status, hasSyncFailed: true };
  t.match(await get(ports.health, '/livez'), /^503 /);
  t.equal(await get(ports.mode, '/proxyMode'), '200 nftables');
  t.match(await get(ports.mode, '/healthz'), /^404 /);
});
