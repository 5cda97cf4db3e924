/**
 * Implements `flotilla compose ps`. It prints one row per replica, and one row for each service that has
 * no replicas yet.
 */
import { OperatingError } from '@flotilla/base';
import { readState } from '@flotilla/compose/project';
import { listReplicas } from '@flotilla/compose/commands/replica-rows';
import { listRunningReplicas } from '@flotilla/compose/commands/container/exec';
import { formatRows } from '../terminal/row-format.ts';
import { servicesInCluster } from '@flotilla/compose/commands/session/selection';
import { type Session } from '@flotilla/compose/commands/session/session';
import { portsIn } from '@flotilla/compose/commands/ports';

export interface PsFlags {
  readonly all?: boolean;
  readonly quiet?: boolean;
  readonly services?: boolean;
  readonly status?: readonly string[];
  readonly filter?: string;
  readonly 'orphans=false'?: boolean;
  readonly format: string;
}

export async function ps(session: Session, flags: PsFlags): Promise<void> {
  const { project, services, print } = session;
  if (flags.filter?.startsWith('status=') === false)
    throw new OperatingError('INVALID_OPTIONS', `--filter takes status=STATUS, not ${flags.filter}`);
  const statuses = flags.filter ? [...(flags.status ?? []), flags.filter.slice('status='.length)] : flags.status;
  const state = await readState(session);
  // As in Docker Compose, only `--all` shows one-off containers.
  const shown = new Map([...state].filter(([, { object }]) => flags.all === true || !object.spec.oneOff));
  const rows = listReplicas(shown, await portsIn(shown, session))
    .filter(({ Service }) => services.length === 0 || services.includes(Service))
    .filter(({ Service }) => !flags['orphans=false'] || Service in project.services)
    .filter(
      ({ State, Status }) =>
        statuses?.includes(State) ?? (flags.all === true || (State !== 'exited' && Status !== 'Created')),
    );
  if (flags.services) return new Set(rows.map((row) => row.Service)).forEach((name) => print(name));
  if (flags.quiet) return rows.filter((row) => row.Name !== '').forEach((row) => print(row.ID));
  const records = rows.map((row) => ({
    ExitCode: 0,
    ...row,
    Project: project.name,
    Health: /^Up \((?:health: )?([a-z]+)\)$/.exec(row.Status)?.[1] ?? '',
    Publishers: parsePublishers(row.Ports),
  }));
  formatRows(records, flags.format, ['Name', 'Image', 'Service', 'Node', 'Status', 'Ports']).forEach(print);
}

/** Converts the text of the PORTS column into the records that Docker prints as JSON. */
function parsePublishers(ports: string) {
  return [...ports.matchAll(/(?<!\S)(?:\[?([^\s\]]+)\]?:(\d+)->)?(\d+)\/(\w+)/g)].map(
    ([, host = '', published = 0, target, Protocol]) => ({
      URL: host === '*' ? '0.0.0.0' : host,
      TargetPort: Number(target),
      PublishedPort: Number(published),
      Protocol,
    }),
  );
}

export interface PortFlags {
  readonly index?: number;
  readonly protocol: string;
}

/** Runs `compose port`, which prints the address and port at which a port of the container is published. */
export async function port(session: Session, target: number, { index, protocol }: PortFlags): Promise<void> {
  const [name = ''] = session.services;
  const running = [...servicesInCluster(session, await readState(session))].filter(
    ([, one]) => listRunningReplicas(one, index).length > 0,
  );
  if (running.length === 0)
    throw new OperatingError('COMPOSE_NOT_UP', `replica ${index ?? 1} of service ${name} is not running`);
  const texts = await portsIn(new Map(running), session);
  const ports = texts.get(name) ?? [...texts.values()].join(', ');
  const found = parsePublishers(ports).find(
    (one) => one.TargetPort === target && one.Protocol === protocol.toLowerCase(),
  );
  if (!found)
    throw new OperatingError(
      'COMPOSE_NOT_UP',
      `service ${name} does not publish port ${target}/${protocol}: it publishes ${ports || 'none'}`,
    );
  session.print(`${found.URL.includes(':') ? `[${found.URL}]` : found.URL}:${found.PublishedPort}`);
}
