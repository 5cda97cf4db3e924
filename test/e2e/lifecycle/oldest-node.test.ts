/** Tests for bugs that occur only on the oldest Node.js version that the README supports. */
import { once } from 'node:events';
import { mkdtempSync, readFileSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { connect } from 'node:tls';
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import t from 'tap';
import { testCore } from '../core.ts';
import { type Cluster, type ClusterShape, flotillaCommand, startCluster } from '../../support/cluster.ts';
import { missingTools, oldestNode } from '../../support/tools.ts';
import { give, unprivilegedUser } from '../../support/unprivileged.ts';

const node = oldestNode();
const isMissing = node === undefined && process.env['CI'] !== 'true';
const skip = isMissing ? '`make other-nodes` installs the oldest Node' : missingTools('kubectl');

t.test('the core works on the oldest supported Node.js', { skip }, (t) => testCore(t, node ?? 'the oldest Node'));

t.test('a cluster runs on the oldest supported Node.js', { skip }, async (t) => {
  // A private temporary directory, in which the cluster's processes share their cache of compiled code.
  const temporary = mkdtempSync(join(tmpdir(), 'flotilla-oldest-'));
  t.teardown(() => rmSync(temporary, { recursive: true }));
  give(temporary, unprivilegedUser(flotillaCommand));
  // Use the process runtime, because a kubelet in its own network namespace has no port that this test can reach.
  const shape: ClusterShape = {
    runtime: 'process',
    storeMembers: 1,
    apiServers: 1,
    schedulers: 1,
    controllers: 1,
    kubelets: 1,
    env: { TMPDIR: temporary },
  };
  const cluster = await startCluster(t, { ...shape, node: node ?? 'the oldest Node' });

  await t.test('no component crashes when a TLS client offers an unknown ALPN protocol', async (t) => {
    const before = cluster.running().processes;
    const ports = portsOf(cluster);
    t.equal(ports.length, 5, 'of the front door, the member (two), the API server and the kubelet');
    for (const port of ports) {
      t.equal(await offerUnknownProtocol(port), 'ERR_SSL_TLSV1_ALERT_NO_APPLICATION_PROTOCOL', `port ${port}`);
    }
    t.equal((await cluster.kubectl('get', 'nodes')).code, 0);
    t.strictSame(cluster.running().processes, before, 'none was started again');
  });

  await t.test(
    "a different Node.js version creates its own cache of compiled code, and leaves the oldest version's cache alone",
    fullSizeOnly,
    async (t) => {
      await cluster.stop();
      const filesKept = (): number => readdirSync(temporary, { recursive: true }).filter(isKeptCode).length;
      const before = filesKept();
      t.ok(before > 0);
      const other = await startCluster(t, shape);
      t.ok(other.running().processes.every(({ restarts }) => restarts === 0));
      // Stop the cluster before counting the code cache files, because a process writes its file just after it reports
      // that it is ready.
      await other.stop();
      t.equal(filesKept(), 2 * before);
    },
  );
});

/** Returns all ports that were allocated for a cluster. */
function portsOf({ state }: Cluster): readonly number[] {
  const drawn = readFileSync(join(state, 'drawn.json'), 'utf8');
  return Object.values(JSON.parse(drawn) as Readonly<Record<string, number>>);
}

/**
 * Starts a TLS handshake that offers an unknown ALPN protocol.
 * @returns the code of the error that ended the handshake, or undefined if it succeeded
 */
async function offerUnknownProtocol(port: number): Promise<string | undefined> {
  const socket = connect({ port, host: '127.0.0.1', rejectUnauthorized: false, ALPNProtocols: ['unheard/1'] });
  try {
    await once(socket, 'secureConnect');
    return undefined;
  } catch (error) {
    return (error as NodeJS.ErrnoException).code;
  } finally {
    socket.destroy();
  }
}

/**
 * Returns true if a file is in a component's cache of compiled code. The cache of `up` itself is excluded, because `up`
 * writes it later and may be stopped first.
 */
function isKeptCode(file: string | Buffer): boolean {
  return /[/](?!up-)[a-z]+-\w{32,}-/.test(String(file));
}
