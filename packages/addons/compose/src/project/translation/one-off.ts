/** The container of `compose run`: a service with the changes that the flags ask for, as a StackService of its own. */
import { readFileSync } from 'node:fs';
import { OperatingError } from '@flotilla/base';
import { borrowedAnnotation, toObjectName } from '../../stack-service/names.ts';
import type { StackService } from '../../stack-service/stack-service.ts';
import { type Position, newBudget } from '../loader/document.ts';
import { readDotenv } from '../loader/dotenv.ts';
import { type Project, requireService, withServices } from '../loader/project.ts';
import type { Mount, Service } from '../loader/schema.ts';
import { type Reading, buildDictionary } from '../loader/shapes.ts';
import { parseMount, parsePorts, splitWords } from '../loader/short-syntax.ts';
import { nameAnnotation } from './service.ts';

/** The flags of `compose run` that change the service, as they were typed. */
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

/** The shell in which the flags were typed. Unlike in the file, a relative path starts at its directory. */
export interface Shell extends Pick<Reading, 'directory' | 'home'> {
  readonly warn: (message: string) => void;
}

/** Returns the project with one service changed. @throws OperatingError `INVALID_OPTIONS` */
export function overrideService(project: Project, name: string, flags: ServiceOverrides, shell: Shell): Project {
  const { command, capAdd = [], capDrop = [] } = flags;
  const service = requireService(project, name);
  const parse = <T>(flag: string, text: string, parser: (text: string, at: Position, reading: Reading) => T): T => {
    const reading: Reading = { ...shell, spend: newBudget(), warn: (_, message) => shell.warn(`${flag}: ${message}`) };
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
    // As with the key `entrypoint`, the flag discards the command.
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
  // As in Docker, a volume that the file does not declare is created under the name that was typed.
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

/** A volume of the file may also be given by its name in Docker, such as `shop_data` for the key `data`. */
function withVolumeKey(mount: Mount, { volumes }: Project): Mount {
  const { type, source } = mount;
  if (type !== 'volume' || !source || source in volumes) return mount;
  return { ...mount, source: Object.keys(volumes).find((key) => volumes[key]?.name === source) ?? source };
}

/** `--env` wins over `--env-from-file`. A name without a value takes that of the shell or of `.env`, if there is one. */
function readVariables({ env = [], envFromFile = [] }: ServiceOverrides, { environment }: Project, shell: Shell) {
  const variables = new Map<string, string>();
  for (const file of envFromFile) {
    readDotenv({ file, text: readFileSync(file, 'utf8'), spend: newBudget() }, variables, {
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

/** No service can have a colon in its name. */
const keyPrefix = 'run:';

/** Returns the key that a one-off container has among the services of a `ProjectState`. */
export const oneOffKey = (name: string): string => keyPrefix + name;

/** Returns the name of the one-off container with this key, or undefined for the key of a service. */
export const oneOffNameOf = (key: string): string | undefined =>
  key.startsWith(keyPrefix) ? key.slice(keyPrefix.length) : undefined;

export interface OneOffOptions {
  /** The container's name, by which the other containers reach it. */
  readonly name: string;
  readonly tty: boolean;
  readonly isDetached: boolean;
  readonly isRemoved: boolean;
  /** Whether it also answers to the names of its service. */
  readonly usesAliases: boolean;
}

/** An attached client removes its container itself, once it has the exit code. A detached one must only see whether it has started. */
const removalDelaySeconds = { attached: 60, detached: 5 };

/** Turns a translated service into a container that runs once. All else in its task stays. */
export function toOneOff({ metadata, spec, ...type }: StackService, options: OneOffOptions): StackService {
  const { name, tty, isDetached, isRemoved, usesAliases } = options;
  const { task, ports, dependsOn } = spec;
  const key = oneOffKey(name);
  const networks = task.networks?.map((network) => ({
    ...network,
    // The fixed address stays the service's.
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
        stdin: true,
        restart: { condition: 'none' },
        // Nothing waits for its health, and its program may not be the one that the check is for.
        healthcheck: { test: ['NONE'] },
        // The kubelet would run the hook before the client lets the program start, and the hook may wait for the program. So the client runs it.
        postStart: isDetached ? task.postStart : undefined,
      },
      ports,
      dependsOn,
      endpointMode: 'dnsrr',
      oneOff: {
        service: metadata.annotations?.[nameAnnotation] ?? metadata.name,
        attaches: !isDetached,
        removeAfterSeconds: isRemoved ? removalDelaySeconds[isDetached ? 'detached' : 'attached'] : undefined,
      },
    },
  };
  // JSON has no `undefined`.
  return JSON.parse(JSON.stringify(object)) as StackService;
}
