/**
 * A simulated client that reads and writes keys, one call at a time. It usually stays with one member until a call to
 * that member fails.
 */
/* oxlint-disable mechanisms/no-error-text -- in etcd's protocol, an error's text is its code */
import { type RpcError, etcdserverpb, isRpcError } from '@flotilla/wire';
import { isRecord, errorMessageOf } from '@flotilla/base';
import type { Compare, EtcdInput, EtcdOutput, KeyOperation } from '@flotilla/linearizability';
import type { Machine } from '../machines/machine.ts';
import type { MemberRun } from '../machines/member-run.ts';
import type { Chance } from '../environment/chance.ts';
import { users } from './auth-client.ts';
import { type CallResult, buildCallContext } from './calls.ts';
import { type ClientContext, sleepSimulated } from './client-context.ts';
import { decodeResponse } from './streams.ts';
import {
  deleteOutput,
  deleteRequest,
  putOutput,
  putRequest,
  rangeOutput,
  rangeRequest,
  txnOutput,
  txnRequest,
} from '../checks/requests.ts';

const neverAborted = new AbortController().signal;

/** The relative frequency of each kind of operation. */
const workMix = {
  put: 30,
  get: 25,
  serializable: 12,
  past: 4,
  delete: 7,
  txn: 16,
  compact: 1,
  moveLeader: 0.4,
} as const;

type Work = keyof typeof workMix;

export class KeyClient {
  readonly #shared: ClientContext;
  readonly #chance: Chance;
  readonly #name: string;
  readonly #number: number;
  /** The user as whom the client makes its calls when authentication is enabled. */
  readonly #user: string;
  readonly #mix: readonly (readonly [weight: number, work: Work])[];
  #machine: Machine;
  #values = 0;
  /**
   * The revision of the last serializable read, and the member process that served it. That process must never return
   * an older revision.
   */
  #seen: { readonly run: MemberRun; readonly revision: number } | undefined;

  constructor(shared: ClientContext, chance: Chance, number: number) {
    this.#shared = shared;
    this.#chance = chance;
    this.#number = number;
    this.#name = `c${number}`;
    this.#machine = chance.pick(shared.machines);
    this.#user = chance.pickWeighted([[2, 'root'], ...users.map((user) => [1, user] as const)]);
    this.#mix = (Object.keys(workMix) as Work[]).map(
      (work) => [workMix[work] * chance.magnitude(0.5, 2), work] as const,
    );
    // The client does not call MoveLeader in runs that test lease renewals at deposed leaders, or starvation, because
    // those runs need a leader to stay in office for a long time.
    const { seeksDeposed, profile } = shared.plan;
    const isLeftAlone = profile === 'starved' || (seeksDeposed && profile === 'deposed leaders');
    if (isLeftAlone) this.#mix = this.#mix.filter(([, work]) => work !== 'moveLeader');
  }

  async run(): Promise<void> {
    const { scheduler, plan } = this.#shared;
    for (let i = 0; !this.#shared.isOver; i++) {
      // After the planned number of operations, the client slows down, because the run is then only waiting for leader
      // changes and faults.
      const thinkMs = this.#shared.acknowledged < plan.operations ? plan.thinkMs : 5 * plan.thinkMs;
      if (i % plan.burst === 0) await sleepSimulated(scheduler, plan.burst * thinkMs * this.#chance.between(0, 2));
      const ok = await this.#work(this.#chance.pickWeighted(this.#mix));
      if (ok && !this.#chance.happens(0.02)) continue;
      if (!ok) await sleepSimulated(scheduler, this.#chance.between(5, 100));
      this.#machine = this.#chance.pick(this.#shared.machines);
    }
  }

  /**
   * Tests liveness by sending a put to the voter selected by `turn` (round robin). Returns true if the put got a
   * definite response.
   */
  async probe(turn: number): Promise<boolean> {
    const voters = this.#shared.machines.filter(({ isVoter }) => isVoter);
    this.#machine = voters[turn % voters.length] ?? this.#chance.pick(this.#shared.machines);
    return await this.#put();
  }

  /** Performs one operation of the given kind. Returns true if the call got a definite response. */
  #work(work: Work): Promise<boolean> {
    switch (work) {
      case 'put':
        return this.#put();
      case 'get':
        return this.#get();
      case 'serializable':
        return this.#getSerializable();
      case 'past':
        return this.#getPast();
      case 'delete':
        return this.#delete();
      case 'txn':
        return this.#txn();
      case 'compact':
        return this.#compact();
      case 'moveLeader':
        return this.#moveLeader();
    }
  }

  async #put(): Promise<boolean> {
    const input = this.#drawPut(this.#key());
    const bytes = etcdserverpb.PutRequest.encode(putRequest(input)).finish();
    return await this.#write(input, bytes, async ({ kv }, context) =>
      putOutput(decodeResponse(await kv.Put(etcdserverpb.PutRequest.decode(bytes), context), etcdserverpb.PutResponse)),
    );
  }

  async #delete(): Promise<boolean> {
    const input = { kind: 'delete', ...this.#interval() } as const;
    const bytes = etcdserverpb.DeleteRangeRequest.encode(deleteRequest(input)).finish();
    return await this.#write(input, bytes, async ({ kv }, context) =>
      deleteOutput(
        decodeResponse(
          await kv.DeleteRange(etcdserverpb.DeleteRangeRequest.decode(bytes), context),
          etcdserverpb.DeleteRangeResponse,
        ),
      ),
    );
  }

  /** Sends a compare-and-put transaction, as a lock or a counter would. Some transactions touch more than one key. */
  async #txn(): Promise<boolean> {
    const key = this.#key();
    const row = this.#shared.ledger.at(this.#shared.knownRevision)?.keys.get(key);
    const compares: Compare[] = [
      this.#chance.pick<Compare>([
        { key, target: 'modRevision', equals: row?.modRevision ?? 0 },
        { key, target: 'value', equals: row?.value ?? 'none' },
        { key, target: 'version', equals: row?.version ?? 0 },
        { key, target: 'createRevision', equals: row?.createRevision ?? 0 },
      ]),
    ];
    const success: KeyOperation[] = [this.#drawPut(key)];
    const other = this.#key();
    if (other !== key && this.#chance.happens(0.5)) success.push({ kind: 'delete', key: other, end: undefined });
    if (this.#chance.happens(0.5)) success.unshift({ kind: 'range', ...this.#interval() });
    const failure: KeyOperation[] = [{ kind: 'range', key, end: undefined }];
    if (this.#chance.happens(0.2)) failure.push(this.#drawPut(key));
    const input: EtcdInput = { kind: 'txn', compares, success, failure };
    const bytes = etcdserverpb.TxnRequest.encode(txnRequest(input)).finish();
    return await this.#write(input, bytes, async ({ kv }, context) =>
      txnOutput(decodeResponse(await kv.Txn(etcdserverpb.TxnRequest.decode(bytes), context), etcdserverpb.TxnResponse)),
    );
  }

  async #get(): Promise<boolean> {
    const input = { kind: 'range', ...this.#interval() } as const;
    const calledAt = this.#shared.scheduler.stamp();
    const result = await this.#range(rangeRequest(input));
    if (result.kind !== 'answered') return result.kind === 'failed' && isDefinite(result.error);
    if (!this.#shared.ledger.mightRead(this.#user, input, calledAt)) {
      this.#shared.verdict.violate(`${this.#name} was served ${input.key}, which ${this.#user} may not read`);
    }
    this.#record({ client: this.#number, input, calledAt, output: rangeOutput(result.value) });
    return true;
  }

  async #getSerializable(): Promise<boolean> {
    const { ledger, verdict, marks } = this.#shared;
    const interval = this.#interval();
    const result = await this.#range(rangeRequest(interval, { serializable: true }));
    if (result.kind !== 'answered') return result.kind === 'failed' && isDefinite(result.error);
    const { revision, answers } = rangeOutput(result.value);
    const { run } = result;
    if (this.#seen?.run === run && revision < this.#seen.revision) {
      verdict.violate(
        `${this.#name}: a serializable read at ${run.process.name} goes back from revision ${this.#seen.revision} to ${revision}`,
      );
    }
    this.#seen = { run, revision };
    if (revision < this.#shared.knownRevision) marks.hit('stale serializable read');
    this.#compareRows(answers, ledger.rowsAt(revision, interval), `a serializable read at revision ${revision}`);
    this.#shared.acknowledged++;
    return true;
  }

  /** Reads at an earlier revision. The response must be either the state at that revision or a "compacted" error. */
  async #getPast(): Promise<boolean> {
    const { ledger, knownRevision } = this.#shared;
    const interval = this.#interval();
    const revision = Math.max(1, knownRevision - this.#chance.below(50));
    const result = await this.#range(rangeRequest(interval, { revision }));
    if (result.kind === 'failed' && errorMessageOf(result.error).includes('compacted')) {
      if (revision >= ledger.compactRevision) {
        this.#shared.verdict.violate(
          `${this.#name}: revision ${revision} is said to be compacted, but ${ledger.compactRevision} is the newest`,
        );
      }
      return true;
    }
    if (result.kind !== 'answered') return result.kind === 'failed' && isDefinite(result.error);
    const { answers } = rangeOutput(result.value);
    this.#compareRows(answers, ledger.rowsAt(revision, interval), `a read of revision ${revision}`);
    this.#shared.acknowledged++;
    return true;
  }

  async #compact(): Promise<boolean> {
    const revision = Math.max(1, this.#shared.knownRevision - this.#chance.below(100));
    const bytes = etcdserverpb.CompactionRequest.encode({ revision, physical: this.#chance.happens(0.3) }).finish();
    const result = await this.#shared.calls.make(this.#name, this.#machine, ({ kv }) =>
      kv.Compact(etcdserverpb.CompactionRequest.decode(bytes), buildCallContext(this.#name, bytes, neverAborted)),
    );
    if (result.kind === 'answered') this.#shared.marks.hit('keyspace compacted');
    return result.kind === 'answered' || result.kind === 'failed';
  }

  async #moveLeader(): Promise<boolean> {
    const leader = this.#shared.machines.find((machine) => machine.leads);
    if (!leader) return true;
    const target = this.#chance.pick(this.#shared.machines);
    const bytes = etcdserverpb.MoveLeaderRequest.encode({
      targetID: BigInt.asIntN(64, target.id).toString() as never,
    }).finish();
    const result = await this.#shared.calls.make(this.#name, leader, ({ maintenance }) =>
      maintenance.MoveLeader(
        etcdserverpb.MoveLeaderRequest.decode(bytes),
        buildCallContext(this.#name, bytes, neverAborted),
      ),
    );
    if (result.kind === 'answered' && target !== leader) this.#shared.marks.hit('leadership moved by a client');
    return true;
  }

  #range(request: etcdserverpb.RangeRequest.$Properties): Promise<CallResult<etcdserverpb.RangeResponse.$Properties>> {
    const bytes = etcdserverpb.RangeRequest.encode(request).finish();
    return this.#shared.calls.make(this.#name, this.#machine, async ({ kv }) =>
      decodeResponse(
        await kv.Range(
          etcdserverpb.RangeRequest.decode(bytes),
          buildCallContext(this.#name, bytes, neverAborted, this.#user),
        ),
        etcdserverpb.RangeResponse,
      ),
    );
  }

  async #write(
    input: EtcdInput,
    bytes: Uint8Array,
    invoke: (
      services: NonNullable<MemberRun['services']>,
      context: ReturnType<typeof buildCallContext>,
    ) => Promise<EtcdOutput>,
  ): Promise<boolean> {
    const { scheduler, calls, history, underWay, marks } = this.#shared;
    const calledAt = scheduler.stamp();
    const operation = { client: this.#number, input, calledAt, result: undefined };
    underWay.add(operation);
    const result = await calls.make(this.#name, this.#machine, (services) =>
      invoke(services, buildCallContext(this.#name, bytes, neverAborted, this.#user)),
    );
    underWay.delete(operation);
    if (result.kind === 'unreached' || isRejectedByLearner(result)) return false;
    if (result.kind === 'answered') {
      this.#record({ client: this.#number, input, calledAt, output: result.value });
      return true;
    }
    if (result.kind === 'failed' && isDefinite(result.error)) {
      if (result.error.message.includes('permission denied')) marks.hit('request refused for its user');
      return true;
    }
    marks.hit('write of unknown outcome');
    history.push(operation);
    return false;
  }

  #record(seen: { client: number; input: EtcdInput; calledAt: number; output: EtcdOutput }): void {
    const { client, input, calledAt, output } = seen;
    const { history, scheduler, ledger, verdict } = this.#shared;
    history.push({ client, input, calledAt, result: { at: scheduler.stamp(), output } });
    this.#shared.acknowledged++;
    this.#shared.knownRevision = Math.max(this.#shared.knownRevision, output.revision);
    if (output.revision > ledger.revision)
      verdict.violate(`${this.#name} is told revision ${output.revision}, which nobody committed`);
    if (input.kind !== 'put') return;
    const event = ledger.eventsOf(output.revision).find(({ key }) => key === input.key);
    if (event?.row?.value !== input.value) {
      verdict.violate(
        `${this.#name}: the put of ${input.value} was acknowledged at revision ${output.revision}, where it is not`,
      );
    }
  }

  #compareRows(answers: EtcdOutput['answers'], expected: readonly unknown[], what: string): void {
    const [answer] = answers;
    const rows = answer?.kind === 'range' ? answer.rows : [];
    if (sortedText(rows) === sortedText(expected)) return;
    this.#shared.verdict.violate(`${this.#name}: ${what} saw ${sortedText(rows)}, not ${sortedText(expected)}`);
  }

  #drawPut(key: string): Extract<KeyOperation, { kind: 'put' }> {
    const { leases } = this.#shared;
    const lease = leases.length > 0 && this.#chance.happens(0.15) ? this.#chance.pick(leases) : '';
    return { kind: 'put', key, value: `${this.#name}.${++this.#values}${'x'.repeat(this.#chance.below(40))}`, lease };
  }

  #interval(): { readonly key: string; readonly end: string | undefined } {
    const key = this.#key();
    return { key, end: this.#chance.happens(0.15) ? this.#key() + '~' : undefined };
  }

  #key(): string {
    return `k${String(this.#chance.below(this.#shared.plan.keys)).padStart(2, '0')}`;
  }
}

const rejections =
  /lease not found|compacted|key is not provided|permission denied|user name|auth store is old|space exceeded/;

/** Returns true if the error guarantees that the call changed nothing. */
function isDefinite(error: unknown): error is RpcError {
  return isRpcError(error) && rejections.test(error.message);
}

/** Returns true if a learner rejected the call. Such a call has no effect, because learners do not forward requests. */
function isRejectedByLearner(result: CallResult<unknown>): boolean {
  return result.kind === 'failed' && errorMessageOf(result.error).includes('not supported for learner');
}

function sortedText(rows: readonly unknown[]): string {
  return JSON.stringify(rows, (_key, value: unknown) =>
    isRecord(value) ? Object.fromEntries(Object.entries(value).sort(([a], [b]) => (a < b ? -1 : 1))) : value,
  );
}
