/**
 * Tests that the servers that accept client certificates refuse TLS session resumption and renegotiation. Each
 * connection's certificate is thus verified exactly once, in a full handshake.
 */
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { connect } from 'node:tls';
import { errorCodeOf } from '@flotilla/base';
import type { Test } from 'tap';
import type { Cluster } from '../../support/cluster.ts';

/**
 * Tries to resume a TLS session with the server at `address`, and then to renegotiate. Returns whether the session was
 * resumed, and the result of the renegotiation: `done`, or an error code.
 */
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

/**
 * Checks that the store, the API server and a kubelet refuse TLS session resumption and renegotiation. The cluster must
 * use the process runtime, because only then does the kubelet listen on the host's network.
 */
export async function testHandshakes(t: Test, cluster: Cluster): Promise<void> {
  const { storeEndpoints, storeCredential, apiServers } = cluster.running();
  const pki = join(cluster.state, 'pki');
  const admin = { certificate: join(pki, 'admin.crt'), key: join(pki, 'admin.key') };
  const address = 'jsonpath={.status.addresses[0].address}:{.status.daemonEndpoints.kubeletEndpoint.Port}';
  const { stdout: kubelet } = await cluster.kubectl('get', 'node', 'node-1', '-o', address);
  const none = { isResumed: false, renegotiation: 'ERR_SSL_NO_RENEGOTIATION' };
  t.strictSame(await shortcutsAt(storeEndpoints[0] ?? '', storeCredential), none, 'the store');
  t.strictSame(await shortcutsAt(apiServers[0]?.endpoint ?? '', admin), none, 'the API server');
  t.strictSame(await shortcutsAt(kubelet, admin), none, 'a kubelet');
}
