/** Combines the flags of `flotilla up` with those of the cluster's last start. */
import { existsSync } from 'node:fs';
import { resolve } from 'node:path';
import { OperatingError } from '@flotilla/base';
import { type StateDirectory, defaultConfigName, isCopy, shippedConfig, stateDirectory } from '@flotilla/cluster';
import {
  type ClusterConfig,
  type ClusterSize,
  type LastStart,
  loadClusterConfig,
  namePattern,
  readLastStart,
  withSize,
} from '@flotilla/local-cluster';
import { clusterName, findState, localClusters } from '../cluster-choice/project.ts';

export interface StartFlags extends ClusterSize {
  readonly stateDir: string;
  readonly name?: string | undefined;
  readonly config?: string | undefined;
  /** Overrides `images.registries` of the config. False forgets the last one. */
  readonly registries?: string | false | undefined;
  /** Overrides `manifests` of the config. False forgets the last one. */
  readonly manifests?: string | false | undefined;
  /** A manifest to apply once the cluster is ready. It is not remembered. */
  readonly apply?: string | undefined;
}

export interface StartRequest {
  readonly state: StateDirectory;
  readonly config: ClusterConfig;
  /** For messages. */
  readonly configFile: string;
  /** To be saved once the cluster is up, so that flags with which it fails are not repeated. */
  readonly start: LastStart;
  /** A new `--nodes` replaces what `flotilla node` has changed. */
  readonly resetsNodes: boolean;
}

/**
 * Changes nothing.
 * @param base the directory in which a new cluster gets its state
 * @throws OperatingError `INVALID_OPTIONS`, `CONFIG_UNREADABLE`, `CONFIG_INVALID`
 */
export function toStartRequest(flags: StartFlags, base: string): StartRequest {
  const given = flags.config === undefined ? undefined : loadClusterConfig(flags.config);
  const known = localClusters(flags.stateDir)
    // A backup beside its original has the same sequence.
    .toSorted((a, b) => Number(isCopy(a)) - Number(isCopy(b)))
    .map((state) => ({ name: clusterName(state), last: readLastStart(state) }))
    .toSorted((a, b) => (b.last?.sequence ?? 0) - (a.last?.sequence ?? 0));
  const latest = known.find(({ last }) => last);
  const name = flags.name ?? given?.name ?? latest?.name ?? defaultConfigName;
  const existing = known.find((one) => one.name === name);
  if (flags.name !== undefined && !existing && !namePattern.test(name)) {
    throw new OperatingError(
      'INVALID_OPTIONS',
      `--name takes up to 42 lower case letters, digits and dashes, not "${name}"`,
    );
  }
  const last = existing?.last;
  // Older versions recorded no start.
  const shipped = shippedConfig(existing && existsSync(shippedConfig(name)) ? name : defaultConfigName);
  const configFile = flags.config ?? last?.config ?? shipped;
  // Another config says anew how large the cluster is.
  const size = resolve(configFile) === last?.config ? last : undefined;
  const registries = flags.registries ?? last?.registries;
  const manifests = flags.manifests ?? last?.manifests;
  const start = {
    sequence: (latest?.last?.sequence ?? 0) + (latest?.name === name ? 0 : 1),
    config: resolve(configFile),
    registries: registries ? resolve(registries) : undefined,
    manifests: manifests ? resolve(manifests) : undefined,
    nodes: flags.nodes ?? size?.nodes,
    members: flags.members ?? size?.members,
  };
  if (!given) requireRemembered(start.config, `--name ${name} with --config FILE or --config ${defaultConfigName}`);
  if (flags.registries === undefined) requireRemembered(start.registries, '--registries FILE or --no-registries');
  const config = { ...withFlags(given ?? loadClusterConfig(configFile), start), name };
  const resetsNodes = flags.nodes !== undefined && flags.nodes !== last?.nodes;
  const state = findState(flags.stateDir, name) ?? stateDirectory(name, base);
  return { state, config, configFile, start, resetsNodes };
}

function requireRemembered(file: string | undefined, remedy: string): void {
  if (file === undefined || existsSync(file)) return;
  throw new OperatingError(
    'CONFIG_UNREADABLE',
    `the cluster was last started with ${file}, which is gone: give ${remedy}`,
  );
}

function withFlags(config: ClusterConfig, start: LastStart): ClusterConfig {
  const { members = 1, registries = config.images.registries, manifests = config.manifests } = start;
  // Members in one process could only fail together.
  const isReplicated = members > 1 && start.config === shippedConfig(defaultConfigName);
  const processes = isReplicated ? 'separate' : config.processes;
  return withSize({ ...config, processes, manifests, images: { ...config.images, registries } }, start);
}
