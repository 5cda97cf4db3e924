/**
 * Creates a fixture of the store. Usage: `make-fixture.js COMMIT [SCRIPT SUBCOMMAND]`, where the last two start a member
 * of that commit's build, and default to this build's `flotilla store`.
 *
 * Both stores have LevelDB tables, value files, leases, users and compacted history. The single member is restarted and
 * then stopped in good order. In the store of three, one member is replaced, and all are killed right after a write.
 */
import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import {
  type MemberPlan,
  type MemberProcess,
  connect,
  planCluster,
  spawnMember,
  stopProcess,
} from '@flotilla/store-server/test/support/cluster';
import { addMember, planNewcomer, whenHealthy } from '@flotilla/store-server/test/support/growing';
import { assert } from '@flotilla/base';
import { fromId } from '@flotilla/wire';
import { type Client, type RecordedStore, type RecordedStores, describeStore, fixturePath } from './fixture.ts';

const [, , commit, ...command] = process.argv;
if (commit === undefined) throw new Error('usage: make-fixture.js COMMIT [SCRIPT SUBCOMMAND]');
const archive = fixturePath(`store-${commit}`, 'tar.gz');
if (existsSync(archive))
  throw new Error(
    `${archive} already exists. A fixture records what an earlier version wrote, so it must not be overwritten.`,
  );

const bytes = (text: string): Uint8Array => Buffer.from(text);
const parent = mkdtempSync(join(tmpdir(), 'flotilla-fixture-'));
const running: MemberProcess[] = [];

async function start(members: readonly MemberPlan[]): Promise<void> {
  running.push(...members.map((member) => spawnMember(member, {}, command.length > 0 ? command : undefined)));
  await Promise.all(running.map(({ ready }) => ready));
}

async function stopAll(signal: NodeJS.Signals): Promise<void> {
  await Promise.all(running.splice(0).map((member) => stopProcess(member, signal)));
}

async function fill({ kv, lease, auth }: Client, from: number): Promise<void> {
  for (let i = from; i < from + 90; i++) {
    const [key, value] = [bytes(`key/${i % 17}`), bytes(`value ${i} `.repeat(1 + (i % 9)))];
    if (i % 11 === 0) await kv.DeleteRange({ key });
    else if (i % 7 === 0)
      await kv.Txn({ success: [{ request_put: { key, value } }, { request_put: { key: bytes('also'), value } }] });
    else await kv.Put({ key, value });
  }
  // Put the large values concurrently, so that the state database writes them in one batch. That batch is then large
  // enough to get its own value file.
  const large = Array.from({ length: 9 }, (_, i) => ({
    key: bytes(`large/${i}`),
    value: bytes(`${from + i} `.repeat(2500)),
  }));
  await Promise.all(large.map((request) => kv.Put(request)));
  const ID = fromId(BigInt(1000 + from));
  await lease.LeaseGrant({ ID, TTL: 1_000_000_000 });
  await kv.Put({ key: bytes(`leased/${from}`), value: bytes('x'), lease: ID });
  const { header } = await kv.Put({ key: bytes('empty') });
  await kv.Compact({ revision: Number(header?.revision ?? 0) - 30, physical: true });
  await auth.UserAdd({ name: `user-${from}`, password: 'secret' });
  await auth.RoleAdd({ name: `role-${from}` });
  await auth.RoleGrantPermission({
    name: `role-${from}`,
    perm: { permType: 2, key: bytes('a'), range_end: bytes('b') },
  });
}

/** Moves the stopped members' directories into the fixture, and returns their flags. */
function collect(store: keyof RecordedStores, members: readonly MemberPlan[]): RecordedStore['flags'] {
  mkdirSync(join(parent, store));
  for (const { name, dataDir } of members) renameSync(dataDir, join(parent, store, name));
  const initialFlags = ({ options }: MemberPlan) =>
    Object.entries(options).filter(([flag]) => flag.startsWith('initial-'));
  return Object.fromEntries(members.map((member) => [member.name, Object.fromEntries(initialFlags(member))]));
}

async function makeOne(): Promise<RecordedStore> {
  const plan = await planCluster(1);
  let described: Omit<RecordedStore, 'flags'> | undefined;
  for (const from of [0, 100]) {
    await start(plan.members);
    const client = connect(plan.endpoints[0] ?? '');
    await fill(client, from);
    described = await describeStore(client);
    const blobs: Uint8Array[] = [];
    for await (const { blob } of client.maintenance.Snapshot({})) blobs.push(Buffer.from(blob));
    writeFileSync(join(parent, 'snapshot.db'), Buffer.concat(blobs));
    client.close();
    await stopAll('SIGTERM');
  }
  assert(described !== undefined, 'the store was filled');
  const flags = collect('one', plan.members);
  await plan.clean();
  return { flags, ...described };
}

async function makeThree(): Promise<RecordedStore> {
  const plan = await planCluster(3, {}, { onRamDisk: false });
  await start(plan.members);
  const client = connect(plan.endpoints[0] ?? '');
  await fill(client, 0);
  const { member: added } = await addMember(client, await planNewcomer(plan, 'm4'));
  await start([added]);
  const ID = (await client.cluster.MemberList({})).members.find(({ name }) => name === 'm3')?.ID ?? 0;
  await whenHealthy(() => client.cluster.MemberRemove({ ID }));
  await running[2]?.exited;
  await fill(client, 100);
  await client.kv.Put({ key: bytes('last'), value: bytes('before the crash') });
  const described = await describeStore(client);
  await stopAll('SIGKILL');
  client.close();
  const flags = collect('three', [...plan.members.slice(0, 2), added]);
  await plan.clean();
  return { flags, ...described };
}

try {
  const recorded: RecordedStores = { one: await makeOne(), three: await makeThree() };
  writeFileSync(fixturePath(`store-${commit}`, 'json'), `${JSON.stringify(recorded, undefined, 2)}\n`);
  execFileSync('tar', ['-czf', archive, '--exclude=LOG', '--exclude=LOG.old', '-C', parent, '.']);
} finally {
  await stopAll('SIGKILL');
  rmSync(parent, { recursive: true });
}
