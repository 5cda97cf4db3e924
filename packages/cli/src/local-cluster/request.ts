/**
 * Works out which cluster `flotilla up` starts, and with which config, by combining the command's flags with the flags
 * remembered from the cluster's last start.
 */
import { createHash } from 'node:crypto';
import { existsSync } from 'node:fs';
import { resolve } from 'node:path';
import { OperatingError } from '@flotilla/base';
import {
  type StateDirectory,
  defaultConfigName,
  isCopy,
  shippedConfig,
  stateDirectory,
  checkStateStarts,
} from '@flotilla/cluster';
import {
  type ClusterConfig,
  type ClusterSize,
  type LastStart,
  isSharedCluster,
  loadClusterConfig,
  namePattern,
  readLastStart,
  sharedClusterName,
  withSize,
} from '@flotilla/local-cluster';
import { clusterName, findState, localClusters, projectPath } from '../cluster-choice/project.ts';

export interface StartFlags extends ClusterSize {
  readonly stateDir: string;
  readonly name?: string | undefined;
  readonly config?: string | undefined;
  /**
   * The file that overrides the config's `images.registries`. False (`--no-registries`) clears the value remembered
   * from the last start.
   */
  readonly registries?: string | false | undefined;
  /**
   * The directory that overrides the config's `manifests`. False (`--no-manifests`) clears the value remembered from
   * the last start.
   */
  readonly manifests?: string | false | undefined;
  /** A manifest to apply once the cluster is ready. Unlike the other flags, it is not remembered for later starts. */
  readonly apply?: string | undefined;
}

export interface StartRequest {
  readonly state: StateDirectory;
  readonly config: ClusterConfig;
  /** The path of the config file, for use in messages. */
  readonly configFile: string;
  /**
   * The flags to remember for the next start. They are saved only once the cluster is up, so that flags that made a
   * start fail are not reused.
   */
  readonly start: LastStart;
  /**
   * True if `--nodes` differs from the last start. The new value then overrides the changes made with `flotilla node`.
   */
  readonly resetsNodes: boolean;
}

/**
 * Builds the start request from the flags and the cluster's last start. It has no side effects.
 * @param base the directory in which a new cluster's state directory is created
 * @throws OperatingError `INVALID_OPTIONS` if a flag is invalid
 * @throws OperatingError `CONFIG_UNREADABLE` or `CONFIG_INVALID` if the config cannot be loaded
 * @throws OperatingError `STATE_TOO_OLD` or `STATE_TOO_NEW` if the cluster's state can't be migrated
 */
export function toStartRequest(flags: StartFlags, base: string): StartRequest {
  const given = flags.config === undefined ? undefined : loadClusterConfig(flags.config);
  const known = localClusters(flags.stateDir)
    // Sort copies after originals. A copied state directory, such as a backup, has the same start sequence number as
    // its original, and the original should win.
    .toSorted((a, b) => Number(isCopy(a)) - Number(isCopy(b)))
    .map((state) => ({ state, name: clusterName(state), last: readLastStart(state) }))
    .toSorted((a, b) => (b.last?.sequence ?? 0) - (a.last?.sequence ?? 0));
  const latest = known.find(({ last }) => last);
  const name = flags.name ?? given?.name ?? latest?.name ?? defaultConfigName;
  const existing = known.find((one) => one.name === name);
  if (!existing) checkNewName(name, flags);
  const state = findState(flags.stateDir, name) ?? stateDirectory(name, base);
  checkStateStarts(state);
  // A user who names no cluster expects the one that is here, and must not get an empty one in its place.
  if (!existing && flags.name === undefined && !given) for (const other of known) checkStateStarts(other.state);
  const last = existing?.last;
  const configFile = flags.config ?? last?.config ?? shippedConfig(defaultConfigName);
  // Reuse the remembered `--nodes` and `--members` only if the config file is the same. A different config defines the
  // cluster's size itself.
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
  const loaded = withFlags(given ?? loadClusterConfig(configFile), start);
  const config = { ...loaded, name, runtime: chooseRuntime(loaded, state) };
  const resetsNodes = flags.nodes !== undefined && flags.nodes !== last?.nodes;
  return { state, config, configFile, start, resetsNodes };
}

function checkNewName(name: string, flags: StartFlags): void {
  if (flags.name !== undefined && !namePattern.test(name))
    throw new OperatingError(
      'INVALID_OPTIONS',
      `--name takes up to 42 lower case letters, digits and dashes, not "${name}"`,
    );
  if (name === sharedClusterName && projectPath(flags.stateDir) !== undefined) {
    const text = `the name ${name} is reserved for the cluster that Compose projects share: choose another, or start that one with --name ${name}`;
    throw new OperatingError('INVALID_OPTIONS', text);
  }
}

/** The shared cluster never falls back to the process runtime, which would run a service's command outside its image. */
function chooseRuntime({ runtime }: ClusterConfig, state: StateDirectory): ClusterConfig['runtime'] {
  return runtime === 'auto' && isSharedCluster(state) ? 'sandbox' : runtime;
}

export function digestConfig(config: ClusterConfig): string {
  return createHash('sha256').update(JSON.stringify(config)).digest('hex');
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
  // With several store members, the default config switches to separate processes, because members that share one
  // process could only fail together.
  const isReplicated = members > 1 && start.config === shippedConfig(defaultConfigName);
  const processes = isReplicated ? 'separate' : config.processes;
  return withSize({ ...config, processes, manifests, images: { ...config.images, registries } }, start);
}
