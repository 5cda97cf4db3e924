/**
 * Tests access to a cluster's store. Clients that have a store certificate can use it, and all other clients are
 * rejected.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { once } from 'node:events';
import http from 'node:http';
import https from 'node:https';
import { errorCodeOf } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
import type { Test } from 'tap';
import { type Cluster, exampleManifest, runCommand } from '../../support/cluster.ts';
import { untilReady } from '../../support/objects.ts';
import { testEtcd3 } from './etcd3.ts';

/** Returns true if a GET request gets status 200, and false if the server rejects the request or the TLS handshake. */
async function answers(url: string, options: https.RequestOptions = {}): Promise<boolean> {
  const request = (url.startsWith('https:') ? https : http).get(url, { agent: false, ...options });
  try {
    const [response] = (await once(request, 'response')) as [http.IncomingMessage];
    response.resume();
    return response.statusCode === 200;
  } catch (error) {
    // Rethrow other errors. A server that is down, or whose certificate the client distrusts, would not prove that the
    // client was rejected.
    if (!/^(ECONNRESET|EPIPE|ERR_SSL_\w*ALERT)/.test(errorCodeOf(error) ?? '')) throw error;
    return false;
  }
}

export async function testStoreAccess(t: Test, cluster: Cluster): Promise<void> {
  const { storeCredential, storeEndpoints } = cluster.running();

  await t.test('with a TLS-protected store, pods run and etcdctl reports all members as healthy', async (t) => {
    t.equal((await cluster.kubectl('apply', '-f', exampleManifest)).code, 0);
    await untilReady(cluster, 3);
    await until('the deployment is available', async () => {
      const { stdout } = await cluster.kubectl(
        'get',
        'deployment',
        'web',
        '-o',
        'jsonpath={.status.availableReplicas}',
      );
      return stdout === '3';
    });
    const { code, stdout, stderr } = await cluster.etcdctl('endpoint', 'health');
    t.equal(code, 0, stderr);
    t.equal([...`${stdout}${stderr}`.matchAll(/is healthy/g)].length, 3);
    const keys = await cluster.etcdctl('get', '/registry/deployments', '--prefix', '--keys-only');
    t.match(keys.stdout, /web/);
    const members = await cluster.etcdctl('member', 'list');
    t.equal([...members.stdout.matchAll(/https:\/\/127\.0\.0\.1:\d+, https:/g)].length, 3, members.stdout);
  });

  await t.test(
    "the npm client etcd3 can put, get, run transactions, hold leases, watch and lock in a cluster's store",
    (t) => testEtcd3(t, cluster),
  );

  await t.test("flotilla status lists the store's members and their leader", async (t) => {
    const stdout = await until(
      async () => {
        const status = await cluster.flotilla('status');
        if (status.code !== 0) throw new Error(status.stdout + status.stderr);
        return status.stdout;
      },
      { pauseMs: 1_000, retryOn: () => true },
    );
    t.match(stdout, '\nAll is well.\n');
    t.match(stdout, /leader/);
    t.notMatch(stdout, /down/);
  });

  await t.test(
    'the store rejects clients that use plain HTTP, no certificate, or a certificate meant for another purpose',
    async (t) => {
      const [endpoint = ''] = storeEndpoints;
      t.match(endpoint, /^https:/);
      const read = (file: string): string => readFileSync(file, 'utf8');
      const { authority, certificate, key } = storeCredential;
      const ca = read(authority);
      const pki = join(cluster.state, 'pki');
      t.ok(await answers(`${endpoint}/health`, { ca, cert: read(certificate), key: read(key) }));
      t.notOk(await answers(`${endpoint}/health`, { ca }), 'without a certificate');
      t.notOk(await answers(`${endpoint.replace('https:', 'http:')}/health`), 'in clear text');
      // The store must not accept certificates from the API server's CA. Otherwise a user of the API could bypass the API
      // server.
      const admin = { cert: read(join(pki, 'admin.crt')), key: read(join(pki, 'admin.key')) };
      t.notOk(await answers(`${endpoint}/health`, { ca, ...admin }), "with a certificate of the cluster's CA");
      const peers = await cluster.etcdctl('member', 'list', '-w', 'json');
      const { members } = JSON.parse(peers.stdout) as { members: { peerURLs: string[] }[] };
      const [peerUrl = ''] = members[0]?.peerURLs ?? [];
      t.notOk(
        await answers(`${peerUrl}/version`, { ca, cert: read(certificate), key: read(key) }),
        'no client is a member',
      );
      const peer = {
        cert: read(join(pki, 'store', 'member-peer.crt')),
        key: read(join(pki, 'store', 'member-peer.key')),
      };
      t.ok(await answers(`${peerUrl}/version`, { ca, ...peer }));
      const args = [`--endpoints=${endpoint}`, `--cacert=${authority}`, '--command-timeout=3s', 'get', 'a'];
      const { code } = await runCommand('etcdctl', args, { env: { ...process.env, ETCDCTL_API: '3' } });
      t.not(code, 0, 'etcdctl without a certificate');
    },
  );

  await t.test('a store member that is killed is restarted and becomes healthy again', async (t) => {
    const pid = cluster.pidOf('store-2');
    cluster.kill('store-2');
    await cluster.untilBack('store-2', pid);
    await until('all members are healthy', async () => (await cluster.etcdctl('endpoint', 'health')).code, {
      equals: 0,
    });
    t.equal((await cluster.kubectl('get', 'pods')).code, 0);
  });
}
