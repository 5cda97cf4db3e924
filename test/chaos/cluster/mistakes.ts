/**
 * Makes a user's mistake on a PostgreSQL in a namespace of its own, and undoes the mistake with the documented commands.
 * Every acknowledged row must come back, also one that was committed to a wrong or an empty volume in the meantime.
 */
import { basename } from 'node:path';
import { assert } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
import { stateDirectory } from '../../e2e/machines/machines.ts';
import { type Kubectl, kubectlOn } from '../../e2e/machines/web-workload.ts';
import { Database, lostRows } from './database.ts';
import type { Fleet } from './fleet.ts';
import type { Mistake } from './plan.ts';
import { scheduleBackups } from './volume-operations.ts';

const name = 'victim';
const [pod, claim] = [`${name}-0`, `data-${name}-0`];

interface Scene {
  readonly fleet: Fleet;
  readonly namespace: string;
  readonly database: Database;
  readonly kubectl: Kubectl;
  /** Runs a subcommand of `flotilla volume` in the namespace. */
  readonly volume: (command: string, ...args: readonly string[]) => Promise<string>;
}

/** Rejects if a command fails or a row is lost. */
export async function makeMistake(mistake: Mistake, seed: number, fleet: Fleet): Promise<void> {
  const [namespace, server] = [`mistake-${seed}`, fleet.machine('a')];
  const kubectl = kubectlOn(server.host, namespace);
  const database = new Database(fleet, { namespace, name });
  await kubectl.apply({ apiVersion: 'v1', kind: 'Namespace', metadata: { name: namespace } }, database.manifest());
  await database.awaitCommit();
  const volume: Scene['volume'] = (command, ...args) => server.run(['volume', command, '-n', namespace, ...args]);
  const lost = await mistakes[mistake]({ fleet, namespace, database, kubectl, volume });
  if (lost.length > 0) throw new Error(lost.slice(0, 8).join('\n'));
  await kubectl('delete', 'namespace', namespace);
}

/** Each function returns a line for each lost row. */
const mistakes: Readonly<Record<Mistake, (scene: Scene) => Promise<readonly string[]>>> = {
  async 'delete-claim'(scene) {
    await scene.kubectl('delete', `pvc/${claim}`, `pod/${pod}`);
    return await checkBothCopies(scene);
  },
  async 'wrong-backup'(scene) {
    await backUp(scene);
    await scene.volume('restore', claim, '--replace');
    return await checkBothCopies(scene);
  },
  async 'delete-namespace'(scene) {
    const { fleet, namespace, database, kubectl } = scene;
    await backUp(scene);
    await kubectl('delete', 'namespace', namespace);
    await kubectl('create', 'namespace', namespace);
    await undelete(scene);
    await fleet.machine('a').run(['backup', 'restore-namespace', namespace, '--overwrite', '--yes']);
    return [...(await database.lostRows()), ...database.emptyStarts()];
  },
  async 'fill-claim'({ fleet, database, kubectl, volume }) {
    const field = (object: string, path: string) =>
      kubectl('get', object, '--ignore-not-found', `--output=jsonpath={${path}}`);
    const [node, uid] = [await field(`pod/${pod}`, '.spec.nodeName'), await field(`pod/${pod}`, '.metadata.uid')];
    const path = await field(`pv/${await field(`pvc/${claim}`, '.spec.volumeName')}`, '.spec.local.path');
    const machine = fleet.machines.find((one) => one.name === node);
    assert(machine !== undefined, 'the pod runs on a machine of the fleet');
    await machine.host.fillDisk(`${stateDirectory}/volumes/${basename(path)}/dump`);
    await until('the pod is evicted', async () => (await field(`pod/${pod}`, '.metadata.uid')) !== uid, {
      pauseMs: 2_000,
    });
    await volume('clean', claim, '--', 'rm', 'dump');
    return [...(await database.lostRows()), ...database.emptyStarts()];
  },
};

/** Takes a backup, and waits for a row that is not in it. */
async function backUp({ fleet, database }: Scene): Promise<void> {
  await scheduleBackups(fleet, fleet.machine('a'));
  await fleet.machine('a').run(['backup', 'now']);
  await database.awaitCommit();
}

async function undelete({ volume }: Scene, ...flags: readonly string[]): Promise<void> {
  await until('the files are in the trash', async () => (await volume('list', '-o', 'json')).includes('trashedAt'), {
    pauseMs: 2_000,
  });
  await volume('undelete', claim, ...flags);
}

/** Lets the database commit to the wrong volume, and then swaps the volume with the one in the trash, twice. */
async function checkBothCopies(scene: Scene): Promise<readonly string[]> {
  const { database } = scene;
  await database.awaitCommit();
  await undelete(scene, '--replace');
  await database.awaitCommit();
  const [acknowledged, original] = [database.acknowledged(), await database.readRows()];
  await undelete(scene, '--replace');
  await database.awaitCommit();
  const stored = new Set([...original, ...(await database.readRows())]);
  return lostRows(acknowledged, { stored, mayBeLost: new Set() });
}
