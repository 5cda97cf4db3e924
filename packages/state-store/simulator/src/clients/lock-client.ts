/**
 * A simulated client that acquires a lock from the Lock service, makes fenced writes for a while, and releases the
 * lock. Sometimes it is slow and continues after its lease has expired. The fence must then reject its writes.
 */
import { clampInteger, etcdserverpb, fromId, toId, v3lockpb } from '@flotilla/wire';
import { fencePrefix } from '../checks/fence-checks.ts';
import type { Machine } from '../machines/machine.ts';
import type { Services } from '../machines/services.ts';
import type { Chance } from '../environment/chance.ts';
import { type CallResult, buildCallContext } from './calls.ts';
import { type ClientContext, sleepSimulated } from './client-context.ts';
import { rangeRequest, txnRequest } from '../checks/requests.ts';
import { decodeResponse } from './streams.ts';

const lockName = Buffer.from('lock');
const lockSeconds = 1;

export class LockClient {
  readonly #shared: ClientContext;
  readonly #chance: Chance;
  readonly #name: string;
  #writes = 0;

  constructor(shared: ClientContext, chance: Chance, number: number) {
    this.#shared = shared;
    this.#chance = chance;
    this.#name = `o${number}`;
  }

  async run(): Promise<void> {
    const { scheduler } = this.#shared;
    while (!this.#shared.isOver) {
      await sleepSimulated(scheduler, this.#chance.between(20, 300));
      const lease = await this.#grant();
      const key = lease !== undefined && (await this.#lock(lease));
      if (!key) continue;
      const token = await this.#createRevisionOf(key);
      if (token === 0) continue;
      this.#shared.marks.hit('lock held');
      for (let i = this.#chance.within(1, 6); i > 0 && !this.#shared.isOver; i--) {
        await sleepSimulated(scheduler, this.#chance.magnitude(1, 800));
        await this.#write(key, token);
      }
      await this.#unlock(key);
    }
  }

  async #grant(): Promise<bigint | undefined> {
    const bytes = etcdserverpb.LeaseGrantRequest.encode({ TTL: lockSeconds, ID: fromId(0n) }).finish();
    const result = await this.#call(async ({ lease }) =>
      decodeResponse(
        await lease.LeaseGrant(etcdserverpb.LeaseGrantRequest.decode(bytes), this.#context(bytes)),
        etcdserverpb.LeaseGrantResponse,
      ),
    );
    return result.kind === 'answered' ? toId(result.value.ID) : undefined;
  }

  async #lock(lease: bigint): Promise<string | undefined> {
    const request = v3lockpb.LockRequest.create({ name: lockName, lease: fromId(lease) });
    const result = await this.#call(({ lock }) => lock.Lock(request, this.#context(new Uint8Array(0))));
    return result.kind === 'answered'
      ? Buffer.from(decodeResponse(result.value, v3lockpb.LockResponse).key).toString()
      : undefined;
  }

  async #unlock(key: string): Promise<void> {
    const request = v3lockpb.UnlockRequest.create({ key: Buffer.from(key) });
    await this.#call(({ lock }) => lock.Unlock(request, this.#context(new Uint8Array(0))));
  }

  /** Returns the create revision of a key, or 0 if the key does not exist or the call failed. */
  async #createRevisionOf(key: string): Promise<number> {
    const bytes = etcdserverpb.RangeRequest.encode(rangeRequest({ key, end: undefined })).finish();
    const result = await this.#call(async ({ kv }) =>
      decodeResponse(
        await kv.Range(etcdserverpb.RangeRequest.decode(bytes), this.#context(bytes)),
        etcdserverpb.RangeResponse,
      ),
    );
    return result.kind === 'answered' ? clampInteger(result.value.kvs?.[0]?.create_revision) : 0;
  }

  async #write(key: string, token: number): Promise<void> {
    const put = {
      kind: 'put',
      key: `${fencePrefix}lock`,
      value: `${this.#name}.${++this.#writes}`,
      lease: '',
    } as const;
    const compares = [{ key, target: 'createRevision', equals: token } as const];
    const bytes = etcdserverpb.TxnRequest.encode(txnRequest({ compares, success: [put], failure: [] })).finish();
    const result = await this.#call(async ({ kv }) =>
      decodeResponse(
        await kv.Txn(etcdserverpb.TxnRequest.decode(bytes), this.#context(bytes)),
        etcdserverpb.TxnResponse,
      ),
    );
    if (result.kind === 'answered' && result.value.succeeded !== true)
      this.#shared.marks.hit('fence kept a late holder out');
  }

  #call<T>(invoke: (services: Services) => Promise<T> | T): Promise<CallResult<T>> {
    const machine: Machine = this.#chance.pick(this.#shared.machines);
    return this.#shared.calls.make(this.#name, machine, invoke);
  }

  #context(bytes: Uint8Array): ReturnType<typeof buildCallContext> {
    return buildCallContext(this.#name, bytes, new AbortController().signal);
  }
}
