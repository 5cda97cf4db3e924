/**
 * Starts the store member that the hostile tests attack, as a child process. After an attack, the tests check that it
 * is still running, still serves, and has logged no bug.
 */
import type { ChildProcess } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import {
  type ClusterPlan,
  type MemberProcess,
  type TestClient,
  connect,
  planCluster,
  spawnMember,
  stopProcess,
} from '@flotilla/store-server/test/support/cluster';
import { flotillaCommand } from '../../support/cluster.ts';
import type { MemoryAnswer } from './memory-hook.ts';

/** The member's `--max-request-bytes`. It is small, so that tests can exceed it cheaply. */
export const maxRequestBytes = 256 * 1024;

const hook = fileURLToPath(new URL('memory-hook.js', import.meta.url));
const command = ['--expose-gc', `--import=${hook}`, flotillaCommand, 'store'];

export interface Victim {
  readonly plan: ClusterPlan;
  readonly clientPort: number;
  readonly peerPort: number;
  /** Returns the member's resident memory in MiB. */
  residentMebibytes(): number;
  /** Returns the MiB that the member uses after a garbage collection. */
  usedMebibytes(): Promise<number>;
  /** Returns the member's log lines that indicate a bug, such as an unexpected exception in a handler. */
  bugs(): readonly string[];
  /** Writes a key and reads it back. Throws if the member does not serve. */
  probe(): Promise<void>;
}

export interface Teardown {
  teardown(end: () => Promise<void>): void;
}

/**
 * Starts a store cluster, and returns its first member as the target of an attack.
 * @param size the number of members
 */
export async function startVictim(t: Teardown, size = 1): Promise<Victim> {
  const plan = await planCluster(size, { 'max-request-bytes': maxRequestBytes });
  const members = plan.members.map((member) => spawnMember(member, {}, command));
  const client = connect(plan.endpoints[0] ?? '');
  t.teardown(async () => {
    client.close();
    await Promise.all(members.map((member) => stopProcess(member)));
    await plan.clean();
  });
  await Promise.all(members.map((member) => member.ready));
  const [process] = members as [MemberProcess];
  const [{ clientPort, peerPort }] = plan.members as [ClusterPlan['members'][number]];
  let probes = 0;
  return {
    plan,
    clientPort,
    peerPort,
    residentMebibytes: () => residentMebibytes(process.child.pid ?? 0),
    usedMebibytes: () => usedMebibytes(process.child),
    bugs: () => process.log.filter((line) => /a handler failed|an HTTP request failed|"level":"error"/.test(line)),
    async probe() {
      if (process.child.exitCode !== null) throw new Error(`the member ended:\n${process.log.slice(-20).join('\n')}`);
      await probe(client, `probe ${++probes}`);
    },
  };
}

async function probe({ kv, maintenance }: TestClient, text: string): Promise<void> {
  // Clear all alarms first. The fuzzer may have raised some, because any client may raise an alarm for any member.
  const { alarms } = await maintenance.Alarm({ action: 0 }, { waitForReady: true });
  for (const { memberID, alarm } of alarms) {
    await maintenance.Alarm({ action: 2, memberID: memberID ?? null, alarm: alarm ?? null });
  }
  const [key, value] = [Buffer.from('probe'), Buffer.from(text)];
  await kv.Put({ key, value });
  const { kvs } = await kv.Range({ key });
  if (Buffer.compare(kvs[0]?.value ?? Buffer.alloc(0), value) !== 0) throw new Error('a probe read another value');
}

function residentMebibytes(pid: number): number {
  const kibibytes = /VmRSS:\s+(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1];
  return Number(kibibytes) / 1024;
}

/**
 * Returns the MiB that a member uses after garbage collection. It collects twice, because the first collection makes
 * more memory collectable.
 */
async function usedMebibytes(child: ChildProcess): Promise<number> {
  let usedBytes = 0;
  for (let time = 0; time < 2; time++) {
    const answered = new Promise<number>((resolve) => {
      const take = (message: unknown): void => {
        if ((message as MemoryAnswer).type !== 'memory') return;
        child.off('message', take);
        resolve((message as MemoryAnswer).usedBytes);
      };
      child.on('message', take);
    });
    child.send('memory');
    usedBytes = await answered;
  }
  return usedBytes / 1024 ** 2;
}
