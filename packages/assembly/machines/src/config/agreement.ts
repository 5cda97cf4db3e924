/**
 * Checks that machines agree on shared settings. Each machine has its own config file, but some settings must be the
 * same on all machines, so each machine publishes its values on its Node. `flotilla join` rejects a machine with a
 * value that no server has, and `flotilla status` reports differences that arise later.
 */
import { createHash } from 'node:crypto';
import type { Annotation, Finding, Node } from '@flotilla/api';
import { isRecord } from '@flotilla/base';
import type { ClusterSpec } from '@flotilla/cluster';
import { type MachineConfig, machineConfigFile } from './machine-config.ts';

/** The keys of the Node annotations in which a machine reports the state of its config. */
export const configReport = {
  /** The machine's `SharedSettings` as JSON. */
  settings: 'flotilla.dev/shared-settings' satisfies Annotation<{
    on: 'Node';
    value: 'json';
    writer: 'node';
    isPublic: false;
  }>,
  /** The error while the machine runs with an earlier config because its config file was rejected. */
  problem: 'flotilla.dev/config-problem' satisfies Annotation<{
    on: 'Node';
    value: 'text';
    writer: 'node';
    isPublic: false;
  }>,
  /** The error while a server cannot apply all of its manifests. */
  manifestsProblem: 'flotilla.dev/manifests-problem' satisfies Annotation<{
    on: 'Node';
    value: 'text';
    writer: 'node';
    isPublic: false;
  }>,
} as const;

/** The settings that must be the same on all machines, as a map from config key to effective value. */
export type SharedSettings = Readonly<Record<string, number | string | undefined>>;

export function sharedSettings({
  machines,
  timings,
  store,
  apiServer,
  controllers,
  config,
}: ClusterSpec & { readonly config: MachineConfig }): SharedSettings {
  const ofNodes = {
    'nodes.monitorGraceSeconds': timings.monitorGraceSeconds,
    trustedNetwork: String(config.trustedNetwork),
  };
  if (!machines.some(({ server }) => server)) return ofNodes;
  return {
    ...ofNodes,
    'nodes.podEvictionSeconds': timings.podEvictionSeconds,
    'nodes.notReadyEvictionSeconds': timings.notReadyEvictionSeconds,
    electionTtlSeconds: timings.electionTtlSeconds,
    ...(store.type === 'replicated' && {
      'store.heartbeatIntervalMs': store.heartbeatIntervalMs,
      'store.electionTimeoutMs': store.electionTimeoutMs,
    }),
    rebalance: String(controllers.includes('rebalance-controller')),
    apiServerFlags: summarizeFlags(apiServer.flags ?? []),
  };
}

/**
 * Returns a short hash of the API server flags, for comparison between servers. The `--audit-log-*` flags are excluded,
 * because they may differ per server. Copied files are compared by name only, because the name is a content hash and
 * the directory may differ.
 */
function summarizeFlags(flags: readonly string[]): string {
  const shared = flags
    .filter((flag) => !flag.startsWith('--audit-log-'))
    .map((flag) => flag.replace(/=\/.*\/(?=[0-9a-f]{64}$)/, '='));
  if (shared.length === 0) return 'empty';
  return `version ${createHash('sha256').update(shared.toSorted().join('\n')).digest('hex').slice(0, 8)}`;
}

/**
 * Returns the values that a Node publishes for the settings that must be the same on all machines. The result is empty
 * for a node that kubeadm set up. Invalid entries are dropped, because a worker can write anything into its
 * annotation.
 */
function publishedSettings({ metadata }: Node): SharedSettings {
  try {
    const parsed: unknown = JSON.parse(metadata.annotations?.[configReport.settings] ?? '{}');
    const isSetting = ([key, value]: [string, unknown]): boolean =>
      /^[\w.]{1,63}$/.test(key) && ['number', 'string'].includes(typeof value) && /^[ -~]{0,200}$/.test(String(value));
    return Object.fromEntries(Object.entries(isRecord(parsed) ? parsed : {}).filter(isSetting)) as SharedSettings;
  } catch (error) {
    if (error instanceof SyntaxError) return {};
    throw error;
  }
}

/** Maps each value of one setting, as a string, to the names of the nodes that have that value. */
type NodesByValue = Map<string, string[]>;

function groupSettings(all: readonly Node[]): ReadonlyMap<string, NodesByValue> {
  const byKey = new Map<string, NodesByValue>();
  for (const node of all) {
    for (const [key, value] of Object.entries(publishedSettings(node))) {
      const values = byKey.get(key) ?? new Map<string, string[]>();
      const names = values.get(String(value)) ?? [];
      names.push(node.metadata.name);
      byKey.set(key, values.set(String(value), names));
    }
  }
  return byKey;
}

function describeValues(values: NodesByValue): string {
  const describeNames = (names: readonly string[]): string =>
    names.length > 4 ? `${names.slice(0, 3).join(', ')} and ${names.length - 3} more` : names.join(', ');
  return [...values].map(([value, names]) => `${value} on ${describeNames(names)}`).join(' and ');
}

const remedyFor = (key: string): string =>
  key === 'apiServerFlags' ? 'the same flags and the same files' : 'the same value';

/**
 * Returns an error message for each setting whose value on the joining machine differs from the value on every server.
 */
export function joinDisagreements(own: SharedSettings, servers: readonly Node[]): readonly string[] {
  const ofServers = groupSettings(servers);
  return Object.entries(own).flatMap(([key, value]) => {
    const values = ofServers.get(key);
    if (value === undefined || !values || values.has(String(value))) return [];
    return `${key} is ${value} on this machine, but ${describeValues(values)}: give it ${remedyFor(key)} in ${machineConfigFile}, or copy that file from a server`;
  });
}

/** Returns a finding for each rejected config, each setting on which machines disagree, and each server whose manifests fail. */
export function configFindings(all: readonly Node[]): readonly Finding[] {
  const code = 'config-problem';
  const reported = (annotation: string, describe: (name: string, problem: string) => string, remedy: string) =>
    all.flatMap(({ metadata: { name, annotations } }): Finding | [] => {
      const problem = annotations?.[annotation];
      return problem === undefined ? [] : { code, subject: `node/${name}`, cause: describe(name, problem), remedy };
    });
  return [
    ...reported(
      configReport.problem,
      (name, problem) => `${name} has rejected its config, and runs with its previous settings (${problem})`,
      'correct it, and restart Flotilla there',
    ),
    ...[...groupSettings(all)].flatMap(([key, values]): Finding | [] => {
      if (values.size < 2) return [];
      const remedy = `give them ${remedyFor(key)} in ${machineConfigFile}, and restart Flotilla where it has changed`;
      return { code, subject: 'cluster', cause: `${key} is ${describeValues(values)}`, remedy };
    }),
    ...reported(
      configReport.manifestsProblem,
      (name, problem) => `${name} can't apply its manifests: ${problem}`,
      'correct the files there; the server keeps trying',
    ),
  ];
}
