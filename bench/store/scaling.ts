/**
 * Measures how the throughput of puts and linearizable reads scales along four axes: 1, 3 or 5 members; 10 to 10,000
 * clients (one connection each); 1,000 to 1,000,000 keys; and values of 100 B to 1 MB. Usage: `node
 * bench/dist/store/scaling.js [--node PATH] [--peer-etcd PATH] [--seconds S] [--out FILE] [AXIS[=VALUE]…]`. For example,
 * `values=1000000` measures only values of 1 MB.
 *
 * The results are coarse: each data point is one short round per store, validated like the rounds of the other store
 * benchmarks. If a point cannot be measured, the reason is printed.
 */
import { spawnSync } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { errorMessageOf } from '@flotilla/base';
import type { Teardown } from '#support/cluster.js';
import { programPath } from '#support/programs.js';
import { type Machine, describeMachine } from '../report.ts';
import { endWithScopes, withScope } from '#support/scope.js';
import { type Generator, type UnaryRow, openGenerator } from './load/generator.ts';
import { keyAt, keySpace } from './load/key-rotation.ts';
import { paths, putFrame, rangeFrame } from './load/messages.ts';
import { fill, generateValue } from './load/preload.ts';
import { parseNodeMajorVersion, markdown } from './report.ts';
import type { SideName } from './row.ts';
import { type Commands, type Side, memberCommands, findLeader, startSides } from './sides.ts';
import { shortNumber } from './rounds.ts';

interface Point {
  readonly members: number;
  readonly connections: number;
  /** The number of concurrent calls on each connection. */
  readonly inFlight: number;
  readonly keyCount: number;
  readonly valueBytes: number;
}

const usual: Point = { members: 3, connections: 10, inFlight: 10, keyCount: keySpace, valueBytes: 256 };

interface Axis {
  readonly unit: string;
  readonly points: readonly Point[];
  readonly labelOf: (point: Point) => number;
}

const axes: Readonly<Record<string, Axis>> = {
  members: {
    unit: 'members',
    points: [1, 3, 5].map((members) => ({ ...usual, members })),
    labelOf: ({ members }) => members,
  },
  clients: {
    unit: 'clients, one call in flight each',
    points: [10, 100, 1_000, 10_000].map((connections) => ({ ...usual, connections, inFlight: 1 })),
    labelOf: ({ connections }) => connections,
  },
  keys: {
    unit: 'keys of 256 B',
    points: [1_000, 10_000, 100_000, 1_000_000].map((keyCount) => ({ ...usual, keyCount })),
    labelOf: ({ keyCount }) => keyCount,
  },
  values: {
    unit: 'bytes a value, 10 in flight, 100 keys',
    points: [100, 1_000, 10_000, 100_000, 1_000_000].map((valueBytes) => ({
      ...usual,
      inFlight: 1,
      keyCount: 100,
      valueBytes,
    })),
    labelOf: ({ valueBytes }) => valueBytes,
  },
};

/**
 * The loads measured at each data point. Reads run first because, before any puts, all their responses have nearly the
 * same size. Failed calls can then be detected from the total number of bytes received.
 */
const loads = ['linearizable range', 'put'] as const;
const warmUpSeconds = 1;
/**
 * With at least this many connections, a benchmark round runs `longerForMany` times as long, because opening the
 * connections would take longer than a normal round.
 */
const manyConnections = 1_000;
const longerForMany = 5;

interface Measured {
  readonly axis: string;
  readonly at: number;
  readonly load: (typeof loads)[number];
  /** The throughput of each store. A store's entry is absent if its measurement failed. */
  readonly callsPerSecond: Readonly<Partial<Record<SideName, number>>>;
}

function rowOf(load: Measured['load'], point: Point): UnaryRow {
  const key = keyAt(0);
  const common = { ...point, name: load, keys: 'different' } as const;
  // Expect rejected calls above 5,000 in flight, because etcd rejects puts while more than 5,000 committed entries are
  // waiting to be applied.
  const overload = point.connections * point.inFlight > 5_000;
  return load === 'put'
    ? {
        ...common,
        overload,
        path: paths.put,
        frame: putFrame({ key, value: generateValue(point.valueBytes) }),
        writes: true,
      }
    : { ...common, path: paths.range, frame: rangeFrame({ key }), writes: false };
}

const say = (line: string): void => void process.stderr.write(`${line}\n`);

interface Where {
  readonly axis: string;
  readonly at: number;
  readonly point: Point;
}

async function measurePoint(scope: Teardown, { axis, at, point }: Where, order: Order): Promise<readonly Measured[]> {
  const sides = await startSides(scope, order.commands, point.members);
  for (const side of sides) await fill(await findLeader(side), point);
  const measured: Measured[] = [];
  for (const load of loads) {
    const callsPerSecond: Partial<Record<SideName, number>> = {};
    const generator = openGenerator(scope, rowOf(load, point));
    for (const side of sides) {
      const found = await rateOf({ side, generator, point, seconds: order.seconds });
      if (typeof found === 'number') callsPerSecond[side.name] = found;
      say(
        `  ${axis} ${at}: ${side.name}: ${load}: ${typeof found === 'number' ? `${shortNumber(found)} calls/s` : found}`,
      );
    }
    measured.push({ axis, at, load, callsPerSecond });
  }
  return measured;
}

interface Attempt {
  readonly side: Side;
  readonly generator: Generator;
  readonly point: Point;
  readonly seconds: number;
}

function secondsAt({ connections }: Point, seconds: number): number {
  return connections >= manyConnections ? seconds * longerForMany : seconds;
}

/**
 * Runs a warm-up round and then a measured round against one store.
 * @returns the calls per second, or the error message if a round failed
 */
async function rateOf({ side, generator, point, seconds }: Attempt): Promise<number | string> {
  try {
    await generator.load(side, { seconds: secondsAt(point, warmUpSeconds) });
    return (await generator.load(side, { seconds: secondsAt(point, seconds) })).perSecond;
  } catch (error) {
    return errorMessageOf(error);
  }
}

function tableOf(axis: string, measured: readonly Measured[]): string {
  const own = measured.filter((point) => point.axis === axis);
  const figure = (value: number | undefined): string => (value === undefined ? 'none' : shortNumber(value));
  const cells = (at: number, load: Measured['load']): readonly string[] => {
    const { flotilla, etcd } = own.find((point) => point.at === at && point.load === load)?.callsPerSecond ?? {};
    const ratio = flotilla !== undefined && etcd !== undefined ? (flotilla / etcd).toFixed(2) : '';
    return [figure(flotilla), figure(etcd), ratio];
  };
  const head = [axes[axis]?.unit ?? axis, ...loads.flatMap((load) => [`${load}: Flotilla`, 'etcd', 'ratio'])];
  const lines = [...new Set(own.map(({ at }) => at))].map((at) => [
    at.toLocaleString('en'),
    ...loads.flatMap((load) => cells(at, load)),
  ]);
  return markdown([head, ...lines], new Set(head.keys()));
}

interface Order {
  readonly commands: Commands;
  readonly seconds: number;
}

/** Returns the points that an argument selects: all of an axis (`values`), or one (`values=1000000`). */
function selectPoints(argument: string): readonly Where[] {
  const [axis = '', value] = argument.split('=');
  const found = axes[axis];
  if (!found) throw new Error(`unknown axis ${axis}; the axes are ${Object.keys(axes).join(', ')}`);
  const all = found.points.map((point) => ({ axis, at: found.labelOf(point), point }));
  const selected = all.filter(({ at }) => value === undefined || at === Number(value));
  if (selected.length > 0) return selected;
  throw new Error(`the values of ${axis} are ${all.map(({ at }) => at).join(', ')}`);
}

async function main(): Promise<void> {
  const { values, positionals } = parseArgs({
    options: {
      node: { type: 'string', default: process.execPath },
      'peer-etcd': { type: 'string', default: programPath('etcd') },
      seconds: { type: 'string', default: '2' },
      out: { type: 'string' },
    },
    allowPositionals: true,
  });
  const seconds = Number(values.seconds);
  if (!Number.isInteger(seconds) || seconds < 1) throw new Error('--seconds must be a positive integer');
  const selected = (positionals.length > 0 ? positionals : Object.keys(axes)).flatMap(selectPoints);
  const node = spawnSync(values.node, ['--version'], { encoding: 'utf8' }).stdout.trim();
  const machine: Machine = { ...describeMachine(values['peer-etcd']), node };
  const commands = memberCommands({ node: values.node, peerEtcd: values['peer-etcd'] });
  const measured: Measured[] = [];
  for (const where of selected) {
    measured.push(...(await withScope((scope) => measurePoint(scope, where, { commands, seconds }))));
  }
  process.stdout.write(`Calls a second, Node ${node} beside etcd ${machine.etcd}\n`);
  for (const axis of new Set(selected.map((where) => where.axis)))
    process.stdout.write(`\n${tableOf(axis, measured)}\n`);
  const whole = positionals.length === 0;
  const kept = fileURLToPath(new URL(`../../results/scaling-node${parseNodeMajorVersion(node)}.json`, import.meta.url));
  const file = values.out ?? (whole ? kept : undefined);
  if (file === undefined) return;
  mkdirSync(dirname(file), { recursive: true });
  writeFileSync(file, `${JSON.stringify({ machine, measured }, undefined, 1)}\n`);
  say(`Saved the results in ${file}`);
}

endWithScopes(say);

main().catch((error: unknown) => {
  say(error instanceof Error ? String(error.stack) : String(error));
  process.exitCode = 1;
});
