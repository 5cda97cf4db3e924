/** Fits a project to the machine of a local cluster before anything starts: its ports, and its user's resource limits. */
import { createSocket } from 'node:dgram';
import { createServer } from 'node:net';
import { ulimitNames } from '@flotilla/api';
import { OperatingError, errorCodeOf, sleep, systemClock } from '@flotilla/base';
import type { PublishedPort, StackService } from '@flotilla/compose';
import { type Project, type ProjectState, type ServiceState, withServices } from '@flotilla/compose/project';
import { readGrantableLimits } from '@flotilla/linux';
import { chooseSubstitutePort, isPortRefused } from '@flotilla/proxy';
import { isStopped } from './selection.ts';

type Services = ReadonlyMap<string, StackService>;

/** A substitute that the project publishes itself is moved on by this much: 80, 8080, 18080. */
const furtherOffset = 10_000;
/** The cluster gives up the port of a service a moment after `down` has returned. */
const releaseTimeoutMs = 3_000;
const releasePollMs = 200;

/** A local cluster moves the ports that its user can't bind. */
export async function localPortOf(port: number): Promise<number> {
  return ((await isPortRefused(port)) ? chooseSubstitutePort({ spec: {} }, { port }) : undefined) ?? port;
}

/**
 * Returns the project with another number for each port that the user can't bind, and that the cluster would not move or would move onto
 * another port of the project.
 * @param toLocalPort Default: `localPortOf`
 */
export async function withBindablePorts(
  project: Project,
  warn: (message: string) => void,
  toLocalPort = localPortOf,
): Promise<Project> {
  const ports = Object.values({ ...project.services, ...project.disabledServices }).flatMap((one) => one.ports ?? []);
  const numberOf = ({ published = '' }: (typeof ports)[number]): number => Number.parseInt(published) || 0;
  const taken = new Set(ports.map(numberOf));
  const local = new Map<number, number>();
  for (const number of taken) local.set(number, number && (await toLocalPort(number)));
  return withServices(project, (service, name) => {
    const moved = service.ports?.map((port) => {
      const wanted = numberOf(port);
      const usual = local.get(wanted) ?? wanted;
      // The cluster moves only the ports of load balancers, and not those of a single address or node.
      if (usual === wanted || !(taken.has(usual) || port.host_ip || port.mode === 'host')) return port;
      let free = usual;
      while (taken.has(free)) free += furtherOffset;
      if (free !== usual)
        warn(`port ${wanted} of service ${name} is published as ${free}: it needs root, and ${usual} is taken`);
      return { ...port, published: String(free) };
    });
    return { ...service, ...(moved && { ports: moved }) };
  });
}

interface LocalPort {
  readonly service: string;
  readonly wanted: number;
  readonly port: number;
  readonly protocol: NonNullable<PublishedPort['protocol']>;
}

async function listLocalPorts(services: Services): Promise<readonly LocalPort[]> {
  const found: LocalPort[] = [];
  for (const [service, { spec }] of services) {
    for (const { published: wanted, protocol = 'TCP' } of spec.replicas === 0 ? [] : (spec.ports ?? []))
      if (wanted !== undefined) found.push({ service, wanted, port: await localPortOf(wanted), protocol });
  }
  return found;
}

function isInUse({ port, protocol }: LocalPort): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = protocol === 'UDP' ? createSocket('udp4') : createServer((client) => client.destroy());
    const close = (): void => void socket.close(() => resolve(false));
    socket.once('error', (error: Error) => socket.close(() => resolve(errorCodeOf(error) === 'EADDRINUSE')));
    if ('bind' in socket) socket.bind(port, '127.0.0.1', close);
    else socket.listen({ host: '127.0.0.1', port }, close);
  });
}

/**
 * Refuses a port that two services want, or that something else holds: its answers would be taken for the service's.
 * @param before the project's services as they are now
 * @throws OperatingError `PORT_IN_USE`
 */
export async function checkLocalPorts(services: Services, before: ProjectState): Promise<void> {
  const holdsPorts = (service: ServiceState): boolean =>
    !service.object.spec.stopped && !(service.object.spec.oneOff && isStopped(service));
  const present = new Map([...before].filter(([, one]) => holdsPorts(one)).map(([name, one]) => [name, one.object]));
  const [held, wanted] = [await listLocalPorts(present), await listLocalPorts(services)];
  const planned = [...held.filter(({ service }) => !services.has(service)), ...wanted];
  const deadlineMs = systemClock.monotonicMs() + releaseTimeoutMs;
  for (const one of wanted) {
    const isSame = ({ port, protocol }: LocalPort): boolean => port === one.port && protocol === one.protocol;
    const refusal = (problem: string): OperatingError => {
      const moved = one.port === one.wanted ? '' : `, which stands in for ${one.wanted},`;
      const port = `${one.port}${one.protocol === 'TCP' ? '' : `/${one.protocol.toLowerCase()}`}`;
      return new OperatingError('PORT_IN_USE', `port ${port} of service ${one.service}${moved} ${problem}`);
    };
    const rival = planned.find((other) => other.service !== one.service && isSame(other));
    if (rival) throw refusal(`is also published by service ${rival.service}: publish another one`);
    while (one.protocol !== 'SCTP' && !held.some(isSame) && (await isInUse(one))) {
      if (systemClock.monotonicMs() > deadlineMs)
        throw refusal('is in use on this machine: free it, or publish another one');
      await sleep(systemClock, releasePollMs);
    }
  }
}

/** Returns a warning for each ulimit that the cluster can't grant. Its nodes have the hard limits of the user who started it. */
export function findLoweredLimits(services: Services, readCeilings = readGrantableLimits): readonly string[] {
  return [...services].flatMap(([service, { spec }]) =>
    (process.platform === 'linux' ? (spec.task.ulimits ?? []) : []).flatMap(({ name, hard }) => {
      const ceiling = readCeilings()[ulimitNames.indexOf(name)] ?? Infinity;
      return (hard === -1 ? Infinity : hard) > ceiling
        ? `the ulimit ${name} of service ${service} is lowered to ${ceiling}, the hard limit of your session`
        : [];
    }),
  );
}
