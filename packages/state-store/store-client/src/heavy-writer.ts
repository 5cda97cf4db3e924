/** The write path of a write-heavy client: writes are batched and sent to the leader. */
import type { Clock } from '@flotilla/base';
import type { Caller, UnaryCall } from './caller.ts';
import type { Endpoints } from './endpoints.ts';
import { LeaderFollowing, type Written } from './leader-following.ts';
import { batchWrites } from './write-batching.ts';

/** Sends write calls. A plain `Caller` also satisfies this interface. */
export interface Writer {
  call<Res extends Written>(call: UnaryCall<Res>): Promise<Res>;
}

interface HeavyWriterOptions {
  readonly endpoints: Endpoints;
  readonly clock: Clock;
  readonly prefersFirst: boolean;
}

export function heavyWriter(caller: Caller, { endpoints, clock, prefersFirst }: HeavyWriterOptions): Writer {
  const gathered = batchWrites(clock);
  if (endpoints.all.length === 1 || prefersFirst) return { call: (call) => gathered(() => caller.call(call)) };
  const following = new LeaderFollowing(endpoints, clock);
  return {
    call: (call) =>
      gathered(() =>
        caller.call({
          ...call,
          attempt: (endpoint, options) => following.observe(endpoint, call.attempt(endpoint, options)),
        }),
      ),
  };
}
