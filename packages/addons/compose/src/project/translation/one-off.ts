/**
 * Builds the one-off container of `compose run`: a separate StackService, copied from a service of the project and
 * modified by the command's flags.
 */
import { OperatingError } from '@flotilla/base';
import { readTextFile } from '@flotilla/base/text-file';
import { borrowedAnnotation, toObjectName } from '../../stack-service/names.ts';
import type { StackService } from '../../stack-service/stack-service.ts';
import { type Position, newBudget } from '../loader/document.ts';
import { readDotenv } from '../loader/dotenv.ts';
import { type Project, requireService, resolveServiceImage, withServices } from '../loader/project.ts';
import type { Mount, Service } from '../loader/schema.ts';
import { type Reading, buildDictionary } from '../loader/shapes.ts';
import { parseMount, parsePorts, splitWords } from '../loader/short-syntax.ts';
import { nameAnnotation } from './service.ts';

/** The flags of `compose run` that override the service's settings, as unparsed strings from the command line. */
export interface ServiceOverrides {
  readonly command: readonly string[];
  readonly entrypoint?: string | undefined;
  readonly env?: readonly string[] | undefined;
  readonly envFromFile?: readonly string[] | undefined;
  readonly label?: readonly string[] | undefined;
  readonly user?: string | undefined;
  readonly workdir?: string | undefined;
  readonly volume?: readonly string[] | undefined;
  readonly publish?: readonly string[] | undefined;
  readonly servicePorts?: boolean | undefined;
  readonly capAdd?: readonly string[] | undefined;
  readonly capDrop?: readonly string[] | undefined;
}

/**
 * The environment of the shell in which the command runs. Relative paths in flags are resolved against its working
 * directory, not against the Compose file's directory.
 */
export interface Shell extends Pick<Reading, 'directory' | 'home'> {
  readonly warn: (message: string) => void;
}

/**
 * Returns the project with the flags of `compose run` applied to the named service.
 * @throws OperatingError `INVALID_OPTIONS` if a flag's value is malformed
 */
export function overrideService(project: Project, name: string, flags: ServiceOverrides, shell: Shell): Project {
  const { command, capAdd = [], capDrop = [] } = flags;
  const service = requireService(project, name);
  const parse = <T>(flag: string, text: string, parser: (text: string, at: Position, reading: Reading) => T): T => {
    const reading: Reading = {
      projectDirectory: project.directory,
      environment: project.environment,
      interpolates: true,
      resolvesPaths: true,
      ...shell,
      spend: newBudget(),
      warn: (_, message) => shell.warn(`${flag}: ${message}`),
    };
    try {
      return parser(text, { file: flag, line: 0, path: [] }, reading);
    } catch (cause) {
      if (!(cause instanceof OperatingError)) throw cause;
      throw new OperatingError('INVALID_OPTIONS', cause.message.replace(`${flag}:0:`, `${flag}:`), { cause });
    }
  };
  const entrypoint = flags.entrypoint === undefined ? undefined : parse('--entrypoint', flags.entrypoint, splitWords);
  const mounts = (flags.volume ?? []).map((spec) => withVolumeKey(parse('--volume', spec, parseMount), project));
  const isReplaced = (target: string): boolean => mounts.some((mount) => mount.target === target);
  const changed: Service = {
    ...service,
    // `--entrypoint` also clears the service's command, just as the Compose key `entrypoint` clears the image's
    // command.
    ...(entrypoint && { entrypoint, command: null }),
    ...(command.length > 0 && { command }),
    ...(flags.user && { user: flags.user }),
    ...(flags.workdir && { working_dir: flags.workdir }),
    environment: buildDictionary([
      ...Object.entries(service.environment ?? {}),
      ...readVariables(flags, project, shell),
    ]),
    labels: buildDictionary([...Object.entries(service.labels ?? {}), ...(flags.label ?? []).map(parseLabel)]),
    volumes: [...(service.volumes ?? []).filter(({ target }) => !isReplaced(target)), ...mounts],
    ports: flags.servicePorts
      ? (service.ports ?? [])
      : (flags.publish ?? []).flatMap((spec) => parse('--publish', spec, parsePorts)),
    cap_add: [...(service.cap_add ?? []).filter((one) => !capDrop.includes(one)), ...capAdd],
    cap_drop: [...(service.cap_drop ?? []).filter((one) => !capAdd.includes(one)), ...capDrop],
  };
  // As in Docker, a `--volume` that the Compose file does not declare is created with exactly the given name, without
  // the project prefix.
  const typed = mounts.flatMap((mount) =>
    mount.type === 'volume' && 'source' in mount && mount.source
      ? [[mount.source, { name: mount.source, labels: { [borrowedAnnotation]: 'true' } }] as const]
      : [],
  );
  return {
    ...withServices(project, (other, key) => (key === name ? changed : other)),
    volumes: buildDictionary<Project['volumes'][string]>([...typed, ...Object.entries(project.volumes)]),
  };
}

/**
 * Returns the project with the named service replaced by the container of one of its `pre_start` hooks. The hook keeps
 * the service's mounts, networks, environment and limits, but not its entrypoint, user, working directory or ports.
 */
export function withPreStartHook(project: Project, name: string, index: number): Project {
  const service = requireService(project, name);
  const {
    image,
    command = null,
    user = '',
    working_dir = '',
    privileged = false,
    environment,
  } = service.pre_start?.[index] ?? {};
  const hook: Service = {
    ...service,
    image: image || resolveServiceImage(project, name),
    entrypoint: null,
    command,
    user,
    working_dir,
    privileged,
    environment: buildDictionary(Object.entries({ ...service.environment, ...environment })),
    read_only: false,
    ports: [],
    post_start: [],
    pre_stop: [],
  };
  return withServices(project, (other, key) => (key === name ? hook : other));
}

/**
 * If the mount refers to a volume of the Compose file by its Docker name, such as `shop_data`, replaces that name with
 * the volume's key, such as `data`.
 */
function withVolumeKey(mount: Mount, { volumes }: Project): Mount {
  const { type, source } = mount;
  if (type !== 'volume' || !source || source in volumes) return mount;
  return { ...mount, source: Object.keys(volumes).find((key) => volumes[key]?.name === source) ?? source };
}

/**
 * Returns the environment variables from `--env-from-file` and `--env`, where `--env` takes precedence. A name without
 * a value gets its value from the shell or `.env`, and is omitted if neither sets it.
 */
function readVariables({ env = [], envFromFile = [] }: ServiceOverrides, { environment }: Project, shell: Shell) {
  const variables = new Map<string, string>();
  for (const file of envFromFile) {
    readDotenv({ file, text: readTextFile(file), spend: newBudget() }, variables, {
      lookup: (name) => environment.get(name),
      warn: (_, message) => shell.warn(`${file}: ${message}`),
    });
  }
  for (const assignment of env) {
    const [, name = assignment, value = environment.get(name)] = /^([^=]*)=(.*)$/s.exec(assignment) ?? [];
    if (name === '') throw new OperatingError('INVALID_OPTIONS', `--env takes NAME[=VALUE], not ${assignment}`);
    if (value !== undefined) variables.set(name, value);
  }
  return variables;
}

function parseLabel(label: string): readonly [string, string] {
  const [, name, value = ''] = /^([^=]+)=(.*)$/s.exec(label) ?? [];
  if (name === undefined) throw new OperatingError('INVALID_OPTIONS', `--label takes NAME=VALUE, not ${label}`);
  return [name, value];
}

/**
 * The prefix of a one-off container's key in `ProjectState`. It cannot collide with a service name, because those
 * cannot contain a colon.
 */
const keyPrefix = 'run:';

/** Returns the key under which a one-off container is stored in a `ProjectState`. */
export const oneOffKey = (name: string): string => keyPrefix + name;

/**
 * Returns the name of the one-off container that has the given `ProjectState` key, or undefined if the key belongs to a
 * regular service.
 */
export const oneOffNameOf = (key: string): string | undefined =>
  key.startsWith(keyPrefix) ? key.slice(keyPrefix.length) : undefined;

export interface OneOffOptions {
  /** The one-off container's name, which is also its DNS name for other containers. */
  readonly name: string;
  readonly tty: boolean;
  readonly isDetached: boolean;
  readonly isRemoved: boolean;
  /** If true, the DNS name and aliases of the service also resolve to this container (`--use-aliases`). */
  readonly usesAliases: boolean;
  /** True for a `pre_start` hook, which has no input, and whose exit code and log the client reads afterwards. */
  readonly isHook?: boolean;
  readonly protectedClaims?: readonly string[] | undefined;
}

/**
 * The delay between the exit of a `--rm` container and its deletion by the controller. An attached client normally
 * deletes the container itself after reading the exit code, so the long `attached` delay is only a fallback. A detached
 * client only needs time to see that the container started.
 */
const removalDelaySeconds = { attached: 60, detached: 5 };

/**
 * Converts a translated service into the StackService of a one-off container, which runs once and is never restarted.
 * The task's other settings are preserved.
 */
export function toOneOff({ metadata, spec, ...type }: StackService, options: OneOffOptions): StackService {
  const { name, tty, isDetached, isRemoved, usesAliases, isHook } = options;
  const { task, ports, dependsOn } = spec;
  const key = oneOffKey(name);
  const networks = task.networks?.map((network) => ({
    ...network,
    // A one-off container does not get the fixed IP address, which remains assigned to the service.
    address: undefined,
    aliases: [name, ...(usesAliases ? [metadata.name, ...(network.aliases ?? [])] : [])],
  }));
  const object: StackService = {
    ...type,
    metadata: { ...metadata, name: toObjectName(key), annotations: { ...metadata.annotations, [nameAnnotation]: key } },
    spec: {
      task: {
        ...task,
        networks,
        tty,
        stdin: !isHook,
        protectedClaims: options.protectedClaims,
        restart: { condition: 'none' },
        // Disable the health check. Nothing waits for a one-off container to be healthy, and it may run a different
        // program than the one the check is meant for.
        healthcheck: { test: ['NONE'] },
        // For an attached container, the postStart hook is run by the client, not by the kubelet. The kubelet would run
        // the hook before the client lets the program start, which would deadlock if the hook waits for the program.
        postStart: isDetached ? task.postStart : undefined,
      },
      ports,
      dependsOn,
      endpointMode: 'dnsrr',
      containerName: name,
      oneOff: {
        service: metadata.annotations?.[nameAnnotation] ?? metadata.name,
        attaches: !isDetached,
        removeAfterSeconds: isRemoved
          ? removalDelaySeconds[isDetached && !isHook ? 'detached' : 'attached']
          : undefined,
      },
    },
  };
  // The JSON round trip removes all properties that are `undefined`.
  return JSON.parse(JSON.stringify(object)) as StackService;
}
