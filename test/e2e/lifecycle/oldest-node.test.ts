/** Errors of the oldest Node that the README names, which newer ones do not have. */
import { once } from 'node:events';
import { mkdtempSync, readFileSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { connect } from 'node:tls';
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import t from 'tap';
import { type Cluster, type ClusterShape, flotillaCommand, startCluster } from '../support/cluster.ts';
import { missingTools, oldestNode } from '../support/tools.ts';
import { give, unprivilegedUser } from '../support/unprivileged.ts';

const node = oldestNode();
const isMissing = node === undefined && process.env['CI'] !== 'true';
const skip = isMissing ? '`make test-long` brings the oldest Node' : missingTools('kubectl');

t.test('a cluster on the oldest Node', { skip }, async (t) => {
  // Where processes keep compiled code for each other.
  const temporary = mkdtempSync(join(tmpdir(), 'flotilla-oldest-'));
  t.teardown(() => rmSync(temporary, { recursive: true }));
  give(temporary, unprivilegedUser(flotillaCommand));
  // Kubelets in a network of their own have no port here.
  const shape: ClusterShape = {
    runtime: 'process',
    brains: 1,
    apiServers: 1,
    schedulers: 1,
    controllers: 1,
    kubelets: 1,
    env: { TMPDIR: temporary },
  };
  const cluster = await startCluster(t, { ...shape, node: node ?? 'the oldest Node' });

  await t.test('no process ends on a TLS client that offers an unknown protocol', async (t) => {
    const before = cluster.running().processes;
    const ports = portsOf(cluster);
    t.equal(ports.length, 5, 'of the front door, the member (two), the API server and the kubelet');
    for (const port of ports) {
      t.equal(await offerUnknownProtocol(port), 'ERR_SSL_TLSV1_ALERT_NO_APPLICATION_PROTOCOL', `port ${port}`);
    }
    t.equal((await cluster.kubectl('get', 'nodes')).code, 0);
    t.strictSame(cluster.running().processes, before, 'none was started again');
  });

  await t.test('another Node leaves alone what this one kept of compiled code', fullSizeOnly, async (t) => {
    await cluster.stop();
    const filesKept = (): number => readdirSync(temporary, { recursive: true }).filter(isKeptCode).length;
    const before = filesKept();
    t.ok(before > 0);
    const other = await startCluster(t, shape);
    t.ok(other.running().processes.every(({ restarts }) => restarts === 0));
    // A process keeps its code just after it has said that it is ready.
    await other.stop();
    t.equal(filesKept(), 2 * before);
  });
});

/** All ports of a cluster, which it drew. */
function portsOf({ state }: Cluster): readonly number[] {
  const drawn = readFileSync(join(state, 'drawn.json'), 'utf8');
  return Object.values(JSON.parse(drawn) as Readonly<Record<string, number>>);
}

/** @returns the code of the error with which the handshake ended */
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

/** Finds the files of components. `up` keeps its code later, and may be stopped before. */
function isKeptCode(file: string | Buffer): boolean {
  return /[/](?!up-)[a-z]+-\w{32,}-/.test(String(file));
}
