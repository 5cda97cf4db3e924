/**
 * A simulated operator for runs with a small storage quota. When a NOSPACE alarm is raised, it compacts old revisions
 * and disarms the alarm.
 */
import { clampInteger, etcdserverpb } from '@flotilla/wire';
import type { Chance } from '../environment/chance.ts';
import { buildCallContext } from './calls.ts';
import { type ClientContext, sleepSimulated } from './client-context.ts';
import { decodeResponse } from './streams.ts';

const { GET, DEACTIVATE } = etcdserverpb.AlarmRequest.AlarmAction;
const { NOSPACE } = etcdserverpb.AlarmType;

export class SpaceClient {
  readonly #shared: ClientContext;
  readonly #chance: Chance;

  constructor(shared: ClientContext, chance: Chance) {
    this.#shared = shared;
    this.#chance = chance;
  }

  /**
   * Handles alarms until the very end of the run, because even a healed cluster rejects writes while an alarm is
   * active.
   */
  async run(): Promise<void> {
    const { scheduler, marks } = this.#shared;
    for (;;) {
      await sleepSimulated(scheduler, this.#chance.between(50, 300));
      const alarms = await this.#alarms(etcdserverpb.AlarmRequest.create({ action: GET }));
      if (alarms.length === 0) continue;
      marks.hit('alarm about space');
      await this.#compact();
      for (const { memberID } of alarms) {
        await this.#alarms(
          etcdserverpb.AlarmRequest.create({ action: DEACTIVATE, memberID: memberID ?? 0, alarm: NOSPACE }),
        );
      }
    }
  }

  async #alarms(request: etcdserverpb.AlarmRequest): Promise<readonly etcdserverpb.AlarmMember.$Properties[]> {
    const bytes = etcdserverpb.AlarmRequest.encode(request).finish();
    const result = await this.#shared.calls.make(
      's1',
      this.#chance.pick(this.#shared.machines),
      async ({ maintenance }) =>
        decodeResponse(
          await maintenance.Alarm(etcdserverpb.AlarmRequest.decode(bytes), this.#context(bytes)),
          etcdserverpb.AlarmResponse,
        ),
    );
    return result.kind === 'answered' ? (result.value.alarms ?? []) : [];
  }

  async #compact(): Promise<void> {
    const revision = this.#shared.knownRevision;
    const bytes = etcdserverpb.CompactionRequest.encode({ revision, physical: true }).finish();
    await this.#shared.calls.make('s1', this.#chance.pick(this.#shared.machines), async ({ kv }) =>
      clampInteger((await kv.Compact(etcdserverpb.CompactionRequest.decode(bytes), this.#context(bytes))) ? 1 : 0),
    );
  }

  #context(bytes: Uint8Array): ReturnType<typeof buildCallContext> {
    return buildCallContext('s1', bytes, new AbortController().signal);
  }
}
