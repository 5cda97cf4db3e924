/** Every server that asks for a certificate judges it once a connection, in a whole handshake. */
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { connect } from 'node:tls';
import { errorCodeOf } from '@flotilla/base';
import type { Test } from 'tap';
import type { Cluster } from '../support/cluster.ts';

/** Whether a session is resumed, and `done` or the code of the error with which a renegotiation ends. */
async function shortcutsAt(address: string, files: Readonly<Record<'certificate' | 'key', string>>): Promise<object> {
  const [, host, port] = /^(?:https:\/\/)?(127\.[\d.]+):(\d+)$/.exec(address) ?? [];
  if (host === undefined) throw new Error(`${address} is not on the loopback network`);
  const identity = { cert: readFileSync(files.certificate), key: readFileSync(files.key) };
  const options = { host, port: Number(port), ...identity, maxVersion: 'TLSv1.2', rejectUnauthorized: false } as const;
  const first = connect(options);
  await once(first, 'secureConnect');
  const socket = connect({ ...options, session: first.getSession() });
  await once(socket, 'secureConnect');
  const isResumed = socket.isSessionReused();
  const renegotiation = await new Promise((resolve) => {
    socket.on('error', (error) => resolve(errorCodeOf(error)));
    socket.resume().renegotiate({}, (error) => resolve(error ? errorCodeOf(error) : 'done'));
  });
  for (const one of [first, socket]) one.destroy();
  return { isResumed, renegotiation };
}

/** Needs the process runtime, whose kubelet listens on this machine. */
export async function testHandshakes(t: Test, cluster: Cluster): Promise<void> {
  const { brainEndpoints, storeCredential, apiServers } = cluster.running();
  const pki = join(cluster.state, 'pki');
  const admin = { certificate: join(pki, 'admin.crt'), key: join(pki, 'admin.key') };
  const address = 'jsonpath={.status.addresses[0].address}:{.status.daemonEndpoints.kubeletEndpoint.Port}';
  const { stdout: kubelet } = await cluster.kubectl('get', 'node', 'node-1', '-o', address);
  const none = { isResumed: false, renegotiation: 'ERR_SSL_NO_RENEGOTIATION' };
  t.strictSame(await shortcutsAt(brainEndpoints[0] ?? '', storeCredential), none, 'the store');
  t.strictSame(await shortcutsAt(apiServers[0]?.endpoint ?? '', admin), none, 'the API server');
  t.strictSame(await shortcutsAt(kubelet, admin), none, 'a kubelet');
}
