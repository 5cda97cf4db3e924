/**
 * A simulated client that acquires a lock from the Lock service, makes fenced writes for a while, and releases the
 * lock. Sometimes it is slow and continues after its lease has expired. The fence must then reject its writes.
 */
import { clampInteger, etcdserverpb, fromId, v3lockpb } from '@flotilla/wire';
import type { Chance } from '../environment/chance.ts';
import { type ClientContext, sleepSimulated } from './client-context.ts';
import { type Contender, createContender } from './contender.ts';
import { rangeRequest } from '../checks/requests.ts';
import { decodeResponse } from './streams.ts';

const lockName = Buffer.from('lock');

export class LockClient {
  readonly #shared: ClientContext;
  readonly #chance: Chance;
  readonly #own: Contender;

  constructor(shared: ClientContext, chance: Chance, number: number) {
    this.#shared = shared;
    this.#chance = chance;
    this.#own = createContender(shared, chance, `o${number}`);
  }

  async run(): Promise<void> {
    const { scheduler } = this.#shared;
    while (!this.#shared.isOver) {
      await sleepSimulated(scheduler, this.#chance.between(20, 300));
      const lease = await this.#own.grant();
      const key = lease !== undefined && (await this.#lock(lease));
      if (!key) continue;
      const token = await this.#createRevisionOf(key);
      if (token === 0) continue;
      this.#shared.marks.hit('lock held');
      for (let i = this.#chance.within(1, 6); i > 0 && !this.#shared.isOver; i--) {
        await sleepSimulated(scheduler, this.#chance.magnitude(1, 800));
        await this.#own.writeFenced('lock', key, token);
      }
      await this.#unlock(key);
    }
  }

  async #lock(lease: bigint): Promise<string | undefined> {
    const request = v3lockpb.LockRequest.create({ name: lockName, lease: fromId(lease) });
    const result = await this.#own.call(({ lock }) => lock.Lock(request, this.#own.context()));
    return result.kind === 'answered'
      ? Buffer.from(decodeResponse(result.value, v3lockpb.LockResponse).key).toString()
      : undefined;
  }

  async #unlock(key: string): Promise<void> {
    const request = v3lockpb.UnlockRequest.create({ key: Buffer.from(key) });
    await this.#own.call(({ lock }) => lock.Unlock(request, this.#own.context()));
  }

  /** Returns the create revision of a key, or 0 if the key does not exist or the call failed. */
  async #createRevisionOf(key: string): Promise<number> {
    const bytes = etcdserverpb.RangeRequest.encode(rangeRequest({ key, end: undefined })).finish();
    const result = await this.#own.call(async ({ kv }) =>
      decodeResponse(
        await kv.Range(etcdserverpb.RangeRequest.decode(bytes), this.#own.context(bytes)),
        etcdserverpb.RangeResponse,
      ),
    );
    return result.kind === 'answered' ? clampInteger(result.value.kvs?.[0]?.create_revision) : 0;
  }
}
