/**
 * Measures lease keep-alive throughput for 100 leases over 10 connections. Each lease has one renewal in flight, and
 * the next is sent as soon as the response arrives. There are three variants: one long-lived stream per lease; a new
 * stream per renewal, as clients that renew only occasionally do; and a new stream per renewal through a follower. Each
 * response must have the requested lease ID and a positive TTL.
 */
import { withScope } from '#support/scope.js';
import { type LeanConnection, connectLean } from '../load/lean-client.ts';
import { FieldReader, keepAliveFrame, paths } from '../load/messages.ts';
import type { StoreBenchmark, StoreRow } from '../row.ts';
import { type Side, findLeader, startSides } from '../sides.ts';
import { type Sample, inRounds } from '../rounds.ts';

const connectionCount = 10;
const streamsOnEach = 10;
/** The TTL of the leases. It is longer than the whole benchmark, so that no lease expires. */
const ttlSeconds = 3_600;
const warmUpSeconds = 1.5;

const reader = new FieldReader();

interface Renewal {
  readonly id: number;
  readonly ttlSeconds: number;
}

function renewalIn(message: Buffer): Renewal {
  let id = 0;
  let ttl = 0;
  reader.reset(message, 0, message.length);
  while (reader.next()) {
    if (reader.field === 2) id = reader.value;
    if (reader.field === 3) ttl = reader.value;
  }
  return { id, ttlSeconds: ttl };
}

/**
 * Returns the lease ID of a keep-alive request, decoded by the same `FieldReader` as the responses. IDs above 2^53 are
 * thus rounded identically and can be compared.
 */
function idIn(request: Buffer): number {
  const grpcHead = 5;
  reader.reset(request, grpcHead, request.length);
  return reader.next() ? reader.value : 0;
}

interface Way {
  readonly row: string;
  readonly streamEach: boolean;
  readonly through: 'leader' | 'follower';
}

const ways: readonly Way[] = [
  { row: 'lease keep-alives over 100 streams', streamEach: false, through: 'leader' },
  { row: 'lease keep-alives, a stream each', streamEach: true, through: 'leader' },
  { row: 'lease keep-alives, a stream each, through a follower', streamEach: true, through: 'follower' },
];

interface KeepAlive extends Pick<Way, 'streamEach' | 'through'> {
  readonly leases: readonly bigint[];
  readonly seconds: number;
}

async function endpointOf(side: Side, through: Way['through']): Promise<string> {
  const { endpoint, index } = await findLeader(side);
  const { endpoints } = side.store;
  return through === 'leader' ? endpoint : (endpoints[(index + 1) % endpoints.length] ?? '');
}

async function keepAlive(side: Side, { leases, seconds, streamEach, through }: KeepAlive): Promise<Sample> {
  const endpoint = await endpointOf(side, through);
  const connections = await Promise.all(Array.from({ length: connectionCount }, () => connectLean(endpoint)));
  let renewals = 0;
  let fault: string | undefined;
  const renew = (connection: LeanConnection, lease: bigint): void => {
    const request = keepAliveFrame(lease);
    const asked = idIn(request);
    const message = (answer: Buffer): void => {
      const { id, ttlSeconds: ttl } = renewalIn(answer);
      if (id !== asked || ttl <= 0) fault ??= `lease ${lease} was answered with ${id}, ${ttl} s`;
      renewals++;
      if (!streamEach) return connection.send(stream, request);
      connection.cancel(stream);
      renew(connection, lease);
    };
    const end = (): void => {
      if (!over) fault ??= 'a stream ended';
    };
    const stream = connection.open(paths.keepAlive, request, { message, end }, false);
  };
  let over = false;
  const cpuBefore = process.cpuUsage();
  const startMs = performance.now();
  try {
    for (const [i, lease] of leases.entries()) {
      const connection = connections[i % connectionCount];
      if (connection) renew(connection, lease);
    }
    await new Promise((resolve) => setTimeout(resolve, seconds * 1000));
    const elapsed = (performance.now() - startMs) / 1000;
    const { user, system } = process.cpuUsage(cpuBefore);
    if (fault !== undefined) throw new Error(fault);
    return { values: [renewals / elapsed], generatorCpuSeconds: (user + system) / 1e6 };
  } finally {
    over = true;
    for (const connection of connections) connection.close();
  }
}

export const benchmark: StoreBenchmark = {
  run: ({ runs, seconds, say, commands }) =>
    withScope(async (scope) => {
      const sides = await startSides(scope, commands);
      const leases = new Map<Side, readonly bigint[]>();
      for (const side of sides) {
        const grants = Array.from({ length: connectionCount * streamsOnEach }, () =>
          side.client.lease.grant({ ttlSeconds }),
        );
        leases.set(
          side,
          (await Promise.all(grants)).map(({ id }) => id),
        );
      }
      const measured: StoreRow[] = [];
      for (const way of ways) {
        const load = (side: Side, during: number): Promise<Sample> =>
          keepAlive(side, { ...way, leases: leases.get(side) ?? [], seconds: during });
        for (const side of sides) await load(side, warmUpSeconds);
        const rows = [{ name: way.row, unit: 'renewals/s' }];
        measured.push(...(await inRounds({ rows, runs, sides, say, load: (side) => load(side, seconds) })));
      }
      return measured;
    }),
};
