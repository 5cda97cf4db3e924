/** Parses an image's config, and applies its defaults to a container's config. */
import { createHash } from 'node:crypto';
import { OperatingError, isRecord } from '@flotilla/base';
import type { ContainerConfig, Image } from '@flotilla/cri';
import { type Accounts, resolveUser } from './image-user.ts';
import { parseDocument, unusableImageError } from './manifest.ts';

export interface ImageConfig {
  readonly entrypoint: readonly string[];
  readonly command: readonly string[];
  /** The image's environment variables, each as `NAME=value`. */
  readonly environment: readonly string[];
  /** The image's USER: `user` or `user:group`, each a name or a number. Empty means root. */
  readonly user: string;
  readonly workingDirectory: string;
  /** The image's VOLUME directories. */
  readonly volumes: readonly string[];
  /** The image's STOPSIGNAL: a name such as `SIGQUIT`, or a number. Empty means SIGTERM. */
  readonly stopSignal: string;
  readonly healthcheck: Image['healthcheck'];
  /** Digests of the uncompressed layers, the lowest one first. */
  readonly diffIds: readonly string[];
}

/**
 * Parses an image's config document.
 * @throws OperatingError `IMAGE_PULL_FAILED` if the document is malformed
 */
export function parseImageConfig(bytes: Uint8Array): ImageConfig {
  const document = parseDocument(bytes, 'config');
  const config = isRecord(document['config']) ? document['config'] : {};
  const rootfs = isRecord(document['rootfs']) ? document['rootfs'] : {};
  const diffIds = textsOf(rootfs['diff_ids']);
  if (!diffIds.every((id) => /^sha256:[0-9a-f]{64}$/.test(id)))
    throw unusableImageError('its config lists no layer digests');
  const text = (name: string): string => (typeof config[name] === 'string' ? config[name] : '');
  return {
    entrypoint: textsOf(config['Entrypoint']),
    command: textsOf(config['Cmd']),
    environment: textsOf(config['Env']),
    user: text('User'),
    workingDirectory: text('WorkingDir'),
    volumes: Object.keys(isRecord(config['Volumes']) ? config['Volumes'] : {}),
    stopSignal: text('StopSignal'),
    healthcheck: healthcheckOf(config['Healthcheck']),
    diffIds,
  };
}

function healthcheckOf(check: unknown): Image['healthcheck'] {
  if (!isRecord(check)) return undefined;
  const number = (name: string, unit: number): number => {
    const value = check[name];
    return typeof value === 'number' && value > 0 ? Math.min(Math.ceil(value / unit), 1e6) : 0;
  };
  return {
    test: textsOf(check['Test']),
    intervalSeconds: number('Interval', 1e9),
    timeoutSeconds: number('Timeout', 1e9),
    startPeriodSeconds: number('StartPeriod', 1e9),
    retries: number('Retries', 1),
  };
}

/**
 * Computes the chain ID of each layer, as in the OCI specification. A chain ID identifies a layer together with all
 * layers below it. That matters because the result of unpacking a layer depends on those lower layers.
 */
export function chainIds(diffIds: readonly string[]): readonly string[] {
  const chain: string[] = [];
  for (const id of diffIds) {
    const below = chain.at(-1);
    const hash = createHash('sha256').update(`${below} ${id}`).digest('hex');
    chain.push(below === undefined ? id : `sha256:${hash}`);
  }
  return chain;
}

/**
 * Fills in a container's config with the image's defaults: command, environment, user, working directory and stop
 * signal. The pod's settings override the image's.
 * @throws OperatingError `INVALID_CONTAINER` if there is no command, or the user or group is invalid
 */
export function applyImage(config: ContainerConfig, image: ImageConfig, accounts: Accounts): ContainerConfig {
  const ownCommand = config.command.length > 0;
  // A `command` in the pod spec also discards the image's CMD.
  const args = config.args.length > 0 || ownCommand ? config.args : image.command;
  const command = ownCommand ? config.command : image.entrypoint;
  if (command.length + args.length === 0) {
    throw new OperatingError('INVALID_CONTAINER', 'no command specified: neither the pod nor the image has one');
  }
  const {
    run_as_user: asUser,
    run_as_username: username = image.user,
    run_as_group: asGroup,
    supplemental_groups: pods,
    supplemental_groups_policy: policy,
  } = config.linux?.security_context ?? {};
  const user = resolveUser({ image: username, uid: asUser?.value, gid: asGroup?.value }, accounts);
  const variables = image.environment.map((variable) => {
    const equals = variable.indexOf('=');
    return {
      key: equals === -1 ? variable : variable.slice(0, equals),
      value: equals === -1 ? '' : variable.slice(equals + 1),
    };
  });
  return {
    ...config,
    command,
    args,
    working_dir: config.working_dir || image.workingDirectory,
    envs: [
      { key: 'HOME', value: user.home },
      ...variables.filter(({ key }) => !config.unset_envs?.includes(key)),
      ...config.envs,
    ],
    ...(image.stopSignal !== '' && { stop_signal: config.stop_signal ?? image.stopSignal }),
    linux: {
      ...config.linux,
      security_context: {
        ...config.linux?.security_context,
        run_as_user: { value: user.uid },
        run_as_group: { value: user.gid },
        supplemental_groups: [...new Set([...(policy === 'Strict' ? [] : user.groups), ...(pods ?? [])])],
      },
    },
  };
}

function textsOf(value: unknown): readonly string[] {
  return Array.isArray(value) ? value.filter((one) => typeof one === 'string') : [];
}
