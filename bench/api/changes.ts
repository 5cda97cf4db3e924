/**
 * Measures how long an RBAC change or a new CustomResourceDefinition takes to become effective on all API servers, and
 * how much CustomResourceDefinitions slow down the startup of an API server.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { errorCodeOf } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
import { reservePort } from '@flotilla/wire/test/support/reserve-ports';
import { flotillaCommand } from '#support/cluster.js';
import { withScope } from '#support/scope.js';
import { summarizeSamples } from '../statistics.ts';
import type { Connection } from './connection.ts';
import { checked, fill } from './load.ts';
import type { Caller, OwnServers } from './own-servers.ts';
import { printResult } from './printed-results.ts';

const rbac = 'rbac.authorization.k8s.io';
const definitions = '/apis/apiextensions.k8s.io/v1/customresourcedefinitions';
/** Longer pauses between two probes would distort the latencies. */
const closely = { pauseMs: 2, maxPauseMs: 2 };

/** Runs `change` and returns the milliseconds from its start until `holds` returns true for every connection. */
async function spreadMs(
  change: () => Promise<void>,
  connections: readonly Connection[],
  holds: (connection: Connection) => Promise<boolean>,
): Promise<number> {
  const startMs = performance.now();
  await change();
  await Promise.all(connections.map((connection) => until('the change holds', () => holds(connection), closely)));
  return performance.now() - startMs;
}

/**
 * Prints the median and the maximum of the samples. The result is PASS only if the slowest sample is within `goalMs`.
 */
function report(name: string, timesMs: readonly number[], goalMs: number): void {
  const { median, max } = summarizeSamples(timesMs);
  const verdict = `at most ${goalMs} ms: ${max <= goalMs ? 'PASS' : 'short'}`;
  printResult(`${name}: ${median.toFixed(1)} ms, slowest of ${timesMs.length} ${max.toFixed(0)} ms; ${verdict}\n`);
}

const connectAll = ({ endpoints }: OwnServers, { connect }: Caller) =>
  Promise.all(endpoints.map((one) => connect(one)));

/**
 * Measures and prints how long it takes until all API servers enforce the creation, and then the deletion, of a
 * ClusterRoleBinding.
 * @param role the name of an existing ClusterRole that allows listing ConfigMaps
 */
export async function measureRightsSpread(servers: OwnServers, role: string, samples: number): Promise<void> {
  const admin = await servers.admin.connect();
  const connections = await connectAll(servers, await servers.callerAs({ commonName: 'changing' }));
  const bindings = `/apis/${rbac}/v1/clusterrolebindings`;
  const binding = JSON.stringify({
    metadata: { name: 'changing' },
    roleRef: { apiGroup: rbac, kind: 'ClusterRole', name: role },
    subjects: [{ kind: 'User', name: 'changing' }],
  });
  const answers = (code: number) => async (connection: Connection) =>
    (await connection.send('GET', '/api/v1/namespaces/kube-public/configmaps')).code === code;
  const given: number[] = [];
  const taken: number[] = [];
  for (let sample = 0; sample < samples; sample++) {
    given.push(await spreadMs(() => checked(admin.send('POST', bindings, binding)), connections, answers(200)));
    taken.push(await spreadMs(() => checked(admin.send('DELETE', `${bindings}/changing`)), connections, answers(403)));
  }
  report(`a new right holds on ${connections.length} servers`, given, 100);
  report(`a removed right is gone on ${connections.length} servers`, taken, 100);
  for (const connection of [admin, ...connections]) connection.close();
}

const groupOf = (index: number): string => `group${index}.bench.flotilla.dev`;
const thingsOf = (index: number): string => `/apis/${groupOf(index)}/v1/namespaces/default/things`;

/**
 * Returns the JSON of a CustomResourceDefinition of about 60 KB. As in generated CRDs, most of that is field
 * descriptions. Each index gives a different schema.
 */
function definitionOf(index: number): string {
  const description =
    `A setting of the thing ${index}, described at the length that is usual for generated fields. `.repeat(2);
  const properties = {
    name: { type: 'string', description, maxLength: 63, pattern: '^[a-z][-a-z0-9]*$' },
    policy: { type: 'string', description, enum: ['Always', 'Never'], default: 'Always' },
    labels: { type: 'object', description, additionalProperties: { type: 'string' } },
    ports: { type: 'array', description, items: { type: 'integer' } },
  };
  const sections = Array.from(
    { length: 48 },
    (_, i) => [`section${i}`, { type: 'object', description, properties }] as const,
  );
  const openAPIV3Schema = {
    type: 'object',
    properties: { spec: { type: 'object', properties: Object.fromEntries(sections) } },
  };
  return JSON.stringify({
    metadata: { name: `things.${groupOf(index)}` },
    spec: {
      group: groupOf(index),
      scope: 'Namespaced',
      names: { plural: 'things', kind: 'Thing' },
      versions: [{ name: 'v1', served: true, storage: true, schema: { openAPIV3Schema } }],
    },
  });
}

async function serves(connection: Connection, paths: readonly string[]): Promise<boolean> {
  for (const path of paths) if ((await connection.send('GET', path)).code !== 200) return false;
  return true;
}

/**
 * Creates `count` CustomResourceDefinitions and leaves them in the cluster. For the first `samples` of them, which are
 * created one at a time, it measures and prints the time until all API servers serve the new resource.
 */
export async function measureDefinitionSpread(
  servers: OwnServers,
  { count, samples }: Readonly<Record<'count' | 'samples', number>>,
): Promise<void> {
  const admin = await servers.admin.connect();
  const connections = await connectAll(servers, servers.admin);
  const isServed = (index: number) => (connection: Connection) =>
    serves(connection, [thingsOf(index), `/apis/${groupOf(index)}/v1`, `/openapi/v3/apis/${groupOf(index)}/v1`]);
  const times: number[] = [];
  for (let index = 0; index < samples; index++) {
    const body = definitionOf(index);
    times.push(await spreadMs(() => checked(admin.send('POST', definitions, body)), connections, isServed(index)));
  }
  report(`a definition is in discovery and OpenAPI, and served, on ${connections.length} servers`, times, 1_000);
  await fill({ connect: servers.admin.connect, path: definitions }, count - samples, (i) => definitionOf(samples + i));
  for (let index = 0; index < count; index++)
    await until('all are served', () => serves(admin, [`/apis/${groupOf(index)}/v1`]), closely);
  for (const connection of [admin, ...connections]) connection.close();
}

/**
 * Starts an additional API server with the same flags as the first one, and kills it afterwards.
 * @returns the milliseconds from spawning the process until it responds with 200 on all `paths`
 */
function startMs({ cluster, admin }: OwnServers, paths: readonly string[]): Promise<number> {
  return withScope(async (scope) => {
    const argv = readFileSync(`/proc/${cluster.pidOf('apiserver-1')}/cmdline`, 'utf8').split('\0');
    const flags = argv.slice(argv.indexOf('apiserver') + 1).filter((word) => word !== '');
    const port = await reservePort();
    const spawnedMs = performance.now();
    const child = spawn(process.execPath, [flotillaCommand, 'apiserver', ...flags, `--secure-port=${port}`], {
      stdio: 'ignore',
    });
    const ended = once(child, 'exit');
    scope.teardown(async () => {
      child.kill('SIGKILL');
      await ended;
    });
    await until(
      'the server has started',
      async () => {
        const connection = await admin.connect(`127.0.0.1:${port}`).catch((error: unknown) => {
          if (errorCodeOf(error) !== 'ECONNREFUSED') throw error;
        });
        if (!connection) return false;
        await until('the server is ready', () => serves(connection, paths), closely);
        connection.close();
        return true;
      },
      closely,
    );
    return performance.now() - spawnedMs;
  });
}

/**
 * Measures and prints how much longer an API server takes to start in a cluster with `count` CustomResourceDefinitions
 * (`defined`) than in a cluster with none (`bare`).
 */
export async function measureStart(
  { bare, defined }: Readonly<Record<'bare' | 'defined', OwnServers>>,
  { count, runs }: Readonly<Record<'count' | 'runs', number>>,
): Promise<void> {
  const without: number[] = [];
  const more: number[] = [];
  for (let run = 0; run < runs; run++) {
    const bareMs = await startMs(bare, ['/readyz', '/api/v1/namespaces/default/configmaps']);
    without.push(bareMs);
    more.push((await startMs(defined, ['/readyz', thingsOf(count - 1)])) - bareMs);
  }
  const { median, min, max } = summarizeSamples(more);
  printResult(
    `a start takes ${summarizeSamples(without).median.toFixed(0)} ms; with ${count} definitions ${median.toFixed(0)} ms more ` +
      `(${min.toFixed(0)} to ${max.toFixed(0)}); at most 200 ms: ${median <= 200 ? 'PASS' : 'short'}\n`,
  );
}
