/**
 * Runs concurrent clients against the store, and checks that their history is linearizable. Each client stays with one
 * member, so it keeps asking a deposed leader, which is where stale answers would come from.
 *
 * All clients use one key as a register, and move to a new key after a fixed number of calls. A history is linearizable
 * if that of each key is, so a key's calls are checked and forgotten as soon as the last of them has returned.
 */
import { setMaxListeners } from 'node:events';
import { type Clock, createTaskGroup, decodeUtf8, errorCodeOf, repeat, systemRandomness } from '@flotilla/base';
import type { AdminClients } from '@flotilla/cluster';
import {
  type Operation,
  type RegisterInput,
  type RegisterOutput,
  checkLinearizable,
  registerModel,
} from '@flotilla/linearizability';

export type Kv = AdminClients['etcd']['kv'];
type Input = Exclude<RegisterInput, { kind: 'delete' }>;
type Call = Operation<RegisterInput, RegisterOutput>;

export interface Linearizability {
  /** `undecided` if no call was answered, or if the search gave up. */
  readonly verdict: 'linearizable' | 'violated' | 'undecided';
  readonly clients: number;
  readonly answeredCalls: number;
  /** The history of the first key that failed the check. */
  readonly evidence: readonly Call[];
}

export interface RegisterClients {
  hasFailed(): boolean;
  /** Waits for the calls in flight, and checks the rest of the history. */
  finish(): Promise<Linearizability>;
}

const clientsPerMember = 2;
const callsPerKey = 300;
/** All clients call within a few milliseconds after each multiple of this interval, so that their calls overlap. */
const intervalMs = 100;
const jitterMs = 10;
const limits = { timeoutMs: 2000 };

/** @param uid the UID of the test namespace, which keeps the keys of different runs apart */
function keyPrefix(uid: string): string {
  return `/flotilla-chaos/${uid}/`;
}

export async function deleteRegisters(kv: Kv, uid: string, signal: AbortSignal): Promise<void> {
  // The keys end with a number, and `:` follows the digits in ASCII.
  await kv.deleteRange({ key: keyPrefix(uid), rangeEnd: `${keyPrefix(uid)}:` }, { signal });
}

/** @param members one client for each member, which must not fail over */
export function startRegisterClients(members: readonly Kv[], uid: string, clock: Clock): RegisterClients {
  const clients = members.flatMap((kv) => Array.from({ length: clientsPerMember }, () => kv));
  const tasks = createTaskGroup();
  setMaxListeners(clients.length, tasks.signal);
  /** Counts calls and returns, which orders them exactly. */
  let time = 0;
  let answeredCalls = 0;
  let failure: Pick<Linearizability, 'verdict' | 'evidence'> | undefined;
  const newRegister = () => ({ key: keyPrefix(uid) + time, begun: 0, ended: 0, calls: new Array<Call>() });
  let current = newRegister();
  let lastSeen: string | undefined;
  const check = (calls: readonly Call[]): void => {
    const { kind } = checkLinearizable(registerModel, withoutUnseenWrites(calls));
    if (kind !== 'linearizable') failure ??= { verdict: kind, evidence: calls };
  };
  const callOnce = async (kv: Kv, client: number): Promise<void> => {
    const register = current;
    const calledAt = ++time;
    if (++register.begun === callsPerKey) current = newRegister();
    const input = drawInput({ value: String(calledAt), expected: lastSeen });
    try {
      const outputs = await send(kv, register.key, input);
      const at = ++time;
      answeredCalls++;
      for (const output of outputs) {
        const asked = output.kind === 'read' ? ({ kind: 'read' } as const) : input;
        register.calls.push({ client, input: asked, calledAt, result: { at, output } });
        if (output.kind === 'read') lastSeen = output.value;
      }
    } catch (error) {
      // Any other error guarantees that the call had no effect.
      if (errorCodeOf(error) === 'ETCD_UNKNOWN_OUTCOME')
        register.calls.push({ client, input, calledAt, result: undefined });
    }
    if (++register.ended === callsPerKey) check(register.calls);
  };
  for (const [client, kv] of clients.entries()) {
    const round = async (): Promise<{ delayMs: number }> => {
      await callOnce(kv, client);
      const delayMs = intervalMs - (clock.monotonicMs() % intervalMs) + systemRandomness.next() * jitterMs;
      return { delayMs: Math.ceil(delayMs) };
    };
    tasks.run(`client ${client}`, (signal) => repeat(round, { clock, signal, periodMs: intervalMs }));
  }
  return {
    hasFailed: () => failure !== undefined,
    async finish() {
      await Promise.all([tasks.close(), tasks.stopped]);
      check(current.calls);
      const verdict = answeredCalls > 0 ? 'linearizable' : 'undecided';
      return { verdict, clients: clients.length, answeredCalls, evidence: [], ...failure };
    },
  };
}

function drawInput({ value, expected }: { readonly value: string; readonly expected: string | undefined }): Input {
  const chance = systemRandomness.next();
  if (chance < 0.5) return { kind: 'read' };
  return chance < 0.7 ? { kind: 'put', value } : { kind: 'compareAndPut', expected, value };
}

/** Returns what the call has observed. A failed comparison also reads the value that made it fail. */
async function send(kv: Kv, key: string, input: Input): Promise<readonly RegisterOutput[]> {
  const toRead = ({ kvs: [found] }: Awaited<ReturnType<Kv['range']>>): RegisterOutput => ({
    kind: 'read',
    value: found && decodeUtf8(found.value),
  });
  if (input.kind === 'read') return [toRead(await kv.range({ key }, limits))];
  const { value } = input;
  if (input.kind === 'put') return await kv.put({ key, value }, limits).then(() => [{ kind: 'put' }] as const);
  const condition =
    input.expected === undefined
      ? ({ target: 'version', operand: 0 } as const)
      : ({ target: 'value', operand: input.expected } as const);
  const { succeeded, responses } = await kv.txn(
    {
      compare: [{ key, result: 'equal', ...condition }],
      success: [{ type: 'put', key, value }],
      failure: [{ type: 'range', key }],
    },
    limits,
  );
  return [
    { kind: 'compareAndPut', succeeded },
    ...responses.flatMap((one) => (one.type === 'range' ? toRead(one) : [])),
  ];
}

/**
 * Drops the writes of unknown outcome whose value nobody has read. Values are unique and comparisons expect only values
 * that were read, so no response depends on such a write, and each one could double the time of the search.
 */
function withoutUnseenWrites(calls: readonly Call[]): readonly Call[] {
  const seen = new Set(calls.map(({ result }) => (result?.output.kind === 'read' ? result.output.value : undefined)));
  return calls.filter(({ input, result }) => result !== undefined || ('value' in input && seen.has(input.value)));
}
