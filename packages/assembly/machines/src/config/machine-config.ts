/**
 * Defines the schema of `/etc/flotilla/config.yaml`. docs/reference/ lists each key. Keys that also exist in
 * a local cluster's config have the same names as there, and the keys under `kubelet` are named as in a
 * KubeletConfiguration.
 */
import { existsSync } from 'node:fs';
import { dirname, resolve } from 'node:path';
import { ipv4Number, isForbiddenTarget } from '@flotilla/base';
import {
  type Parsed,
  type Path,
  type Report,
  boolean,
  checkDocument,
  converted,
  integer,
  list,
  mapping,
  optional,
  text,
  withDefault,
} from '@flotilla/base/schema';
import type { MachineRecord, Timings } from '@flotilla/cluster';
import { apiServerFlagList, checkStoreTimings, timingSchemas } from '@flotilla/cluster/config';
import { checkKubeletConfig, kubeletConfigSchema } from './kubelet-config.ts';

export const machineConfigFile = '/etc/flotilla/config.yaml';

/** Resolves a path from the machine's config relative to the directory of the config file. */
export const resolveConfigPath = (path: string): string => resolve(dirname(machineConfigFile), path);

export const defaultManifestFolder = (): string => resolveConfigPath('manifests');

/** Returns a warning if a worker has a folder of manifests, because only servers apply manifests. */
export function unusedFolderWarnings(role: MachineRecord['role']): readonly string[] {
  const path = defaultManifestFolder();
  return role === 'worker' && existsSync(path)
    ? [`${path} has no effect on a worker: put the manifests on a server`]
    : [];
}

const folder = converted(text(/./, 'the path of a folder'), resolveConfigPath);

const address = text(
  (value) => ipv4Number(value) !== undefined && !isForbiddenTarget(value, { onLoopback: false }),
  'an IPv4 address at which clients can reach a machine',
);

export const machineConfigSchema = mapping({
  /**
   * Extra flags for the API server. `api-server-flags.ts` lists the allowed ones. `{name}` is replaced by the server's
   * name.
   */
  apiServerFlags: withDefault(apiServerFlagList, []),
  /**
   * The folder of manifests that a server applies. Default: the folder `manifests` next to the config file, if it
   * exists.
   */
  manifests: optional(folder),
  /** Addresses at which clients can reach this machine, in addition to those given with `--external-address`. */
  externalAddresses: withDefault(list(address, { min: 0, max: 16 }), []),
  /** If true, pod traffic between machines is not encrypted, and goes through VXLAN. */
  trustedNetwork: withDefault(boolean, false),
  store: withDefault(
    mapping({
      heartbeatIntervalMs: withDefault(timingSchemas.heartbeatIntervalMs, 200),
      electionTimeoutMs: withDefault(timingSchemas.electionTimeoutMs, 1_000),
    }),
    {},
  ),
  /**
   * The TTL of leader elections, in seconds. The defaults for this key and for the keys under `nodes` come from
   * `machineTimings`.
   */
  electionTtlSeconds: optional(timingSchemas.electionTtlSeconds),
  nodes: withDefault(
    mapping({
      monitorGraceSeconds: optional(timingSchemas.monitorGraceSeconds),
      podEvictionSeconds: optional(timingSchemas.podEvictionSeconds),
      notReadyEvictionSeconds: optional(timingSchemas.podEvictionSeconds),
      pressureTransitionSeconds: optional(integer(0, 86_400)),
      volumeTrashSeconds: optional(timingSchemas.volumeTrashSeconds),
    }),
    {},
  ),
  rebalance: withDefault(boolean, true),
  kubelet: withDefault(kubeletConfigSchema, {}),
});

export type MachineConfig = Readonly<Parsed<typeof machineConfigSchema>>;

/** Returns the default config, which applies to a machine that has no config file. */
export const defaultMachineConfig = (): MachineConfig => checkDocument(machineConfigSchema, {}).value;

/** The config keys that apply only to servers. A worker ignores them and warns about each one. */
export const serverKeys: readonly Path[] = [
  ['apiServerFlags'],
  ['manifests'],
  ['store'],
  ['electionTtlSeconds'],
  ['rebalance'],
  ['nodes', 'podEvictionSeconds'],
  ['nodes', 'notReadyEvictionSeconds'],
];

/** Checks the rules that span several fields. */
export function validateMachineConfig(config: MachineConfig, report: Report): void {
  checkStoreTimings(config.store, report);
  checkKubeletConfig(config.kubelet, report);
}

export function configuredTimings({ electionTtlSeconds, nodes }: MachineConfig, defaults: Timings): Timings {
  const given = Object.entries({ electionTtlSeconds, ...nodes }).filter(([, seconds]) => seconds !== undefined);
  return { ...defaults, ...Object.fromEntries(given) };
}
