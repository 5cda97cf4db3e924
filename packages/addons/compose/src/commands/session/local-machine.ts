/**
 * Adapts and checks a compose project for the machine that runs a local cluster: which ports can be bound, which are in
 * use, and which resource limits the user may set.
 */
import { createSocket } from 'node:dgram';
import { createServer, isIPv6 } from 'node:net';
import { ulimitNames } from '@flotilla/api';
import { OperatingError, errorCodeOf, poll, systemClock } from '@flotilla/base';
import type { PublishedPort, StackService } from '../../index.ts';
import { type FollowedState, type ProjectState, type ServiceState } from '../../project/cluster/project-state.ts';
import { type Project, withServices } from '../../project/loader/project.ts';
import { hasExited } from '../../project/cluster/progress.ts';
import { readGrantableLimits } from '@flotilla/linux';
import { chooseSubstitutePort, isPortRefused } from '@flotilla/proxy';
import { isStopped } from './selection.ts';
import type { Session } from './session.ts';

type Services = ReadonlyMap<string, StackService>;

/**
 * The amount added to a substitute port if the project already publishes that port itself. For example, port 80
 * normally becomes 8080, but becomes 18080 if the project also publishes 8080.
 */
const furtherOffset = 10_000;
/**
 * How long to wait for a port that is in use to become free. The command or program that holds the port may be about to
 * exit.
 */
const inUseTimeoutMs = 3_000;
/** Replaces `inUseTimeoutMs` if a service has exited by itself, because no command has waited for its ports to close. */
const exitedTimeoutMs = 20_000;
/**
 * How long to wait for the cluster to release a stopped service's port. If the port is still in use after that, another
 * program has probably bound it.
 */
const releaseTimeoutMs = 60_000;
const releasePollMs = 100;

/**
 * Returns the port on which a local cluster actually serves a published port. That is a substitute, such as 8080 for
 * 80, if the user is not allowed to bind the port.
 */
export async function localPortOf(port: number): Promise<number> {
  return ((await isPortRefused(port)) ? chooseSubstitutePort({ spec: {} }, { port }) : undefined) ?? port;
}

/**
 * Returns a copy of the project in which privileged ports are replaced by ports that the user can bind. A port is
 * replaced only if the cluster would not substitute it by itself, or if the cluster's substitute would collide with
 * another port of the project.
 * @param toLocalPort maps a port to its usual substitute. Default: `localPortOf`
 * @throws OperatingError `COMPOSE_INVALID` if a service with `network_mode: host` needs a privileged port, which cannot
 *   be replaced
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
  for (const [name, service] of Object.entries(project.services)) {
    for (const { target } of service.network_mode === 'host' ? (service.ports ?? []) : []) {
      if ((await toLocalPort(target)) === target) continue;
      const message = `port ${target} of service ${name} needs root, and can't be moved in network mode host`;
      throw new OperatingError('COMPOSE_INVALID', `${message}: remove network_mode, or let it listen at a higher port`);
    }
  }
  return withServices(project, (service, name) => {
    if (service.network_mode === 'host') return service;
    const moved = service.ports?.map((port) => {
      const wanted = numberOf(port);
      const usual = local.get(wanted) ?? wanted;
      // The cluster remaps privileged ports only for LoadBalancer Services, so a port with a `host_ip` or with
      // `mode: host` must be remapped here.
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
  readonly host: string;
  readonly wanted: number;
  readonly port: number;
  readonly protocol: NonNullable<PublishedPort['protocol']>;
}

async function listLocalPorts(services: Services): Promise<readonly LocalPort[]> {
  const found: LocalPort[] = [];
  for (const [service, { spec }] of services) {
    for (const { hostIP: host = '127.0.0.1', published: wanted, protocol = 'TCP' } of spec.replicas === 0
      ? []
      : (spec.ports ?? []))
      if (wanted !== undefined) found.push({ service, host, wanted, port: await localPortOf(wanted), protocol });
  }
  return found;
}

function listHeldPorts(state: ProjectState): Promise<readonly LocalPort[]> {
  const holdsPorts = (service: ServiceState): boolean =>
    !service.object.spec.stopped && !(service.object.spec.oneOff ? isStopped(service) : hasExited(service));
  return listLocalPorts(
    new Map([...state].filter(([, one]) => holdsPorts(one)).map(([name, one]) => [name, one.object])),
  );
}

/** Binds a port for a moment, and returns the error code if that fails. */
function tryToBind({
  host,
  port,
  protocol,
}: Pick<LocalPort, 'host' | 'port' | 'protocol'>): Promise<string | undefined> {
  return new Promise((resolve) => {
    const ipv6Only = isIPv6(host);
    const socket =
      protocol === 'UDP'
        ? createSocket({ type: ipv6Only ? 'udp6' : 'udp4', ipv6Only })
        : createServer((client) => client.destroy());
    const close = (): void => void socket.close(() => resolve(undefined));
    socket.once('error', (error: Error) => socket.close(() => resolve(errorCodeOf(error))));
    if ('bind' in socket) socket.bind(port, host, close);
    else socket.listen({ host, port, ipv6Only }, close);
  });
}

const isInUse = async (port: LocalPort): Promise<boolean> => (await tryToBind(port)) === 'EADDRINUSE';

/** Returns true if both ports can't be bound at the same time. */
function collide(one: LocalPort, other: LocalPort): boolean {
  const covers = (a: LocalPort, b: LocalPort): boolean => [b.host, isIPv6(b.host) ? '::' : '0.0.0.0'].includes(a.host);
  return one.port === other.port && one.protocol === other.protocol && (covers(one, other) || covers(other, one));
}

async function checkAddresses(services: Services): Promise<void> {
  for (const [service, { spec }] of services) {
    for (const host of new Set(spec.ports?.flatMap(({ hostIP }) => hostIP ?? []))) {
      const code = await tryToBind({ host, port: 0, protocol: 'TCP' });
      if (code === undefined) continue;
      const message = `service ${service} publishes a port at ${host}, where this machine can't listen (${code})`;
      throw new OperatingError('COMPOSE_INVALID', `${message}: name one of its addresses, or 0.0.0.0 for all`);
    }
  }
}

/**
 * Checks that every port the services publish is available on this machine. Otherwise another program's responses could
 * be mistaken for the service's.
 * @param before the current state of the project's services
 * @throws OperatingError `PORT_IN_USE` if two services publish the same port, or if another program is using a port
 * @throws OperatingError `COMPOSE_INVALID` if a port's address does not belong to this machine
 */
export async function checkLocalPorts(services: Services, before: ProjectState): Promise<void> {
  await checkAddresses(services);
  const [held, wanted] = [await listHeldPorts(before), await listLocalPorts(services)];
  const planned = [...held.filter(({ service }) => !services.has(service)), ...wanted];
  const mayBeClosing = [...before.values()].some((one) => one.object.spec.ports?.length && hasExited(one));
  const deadlineMs = systemClock.monotonicMs() + (mayBeClosing ? exitedTimeoutMs : inUseTimeoutMs);
  for (const one of wanted) {
    const isSame = (other: LocalPort): boolean => collide(one, other);
    const refusal = (problem: string): OperatingError => {
      const moved = one.port === one.wanted ? '' : `, which stands in for ${one.wanted},`;
      const port = `${one.port}${one.protocol === 'TCP' ? '' : `/${one.protocol.toLowerCase()}`}`;
      return new OperatingError('PORT_IN_USE', `port ${port} of service ${one.service}${moved} ${problem}`);
    };
    const rival = planned.find((other) => (other.service !== one.service || other.host !== one.host) && isSame(other));
    if (rival) throw refusal(`is also published by service ${rival.service}: publish another one`);
    if (one.protocol === 'SCTP' || held.some(isSame)) continue;
    const checks = { clock: systemClock, interval: releasePollMs, timeoutMs: deadlineMs - systemClock.monotonicMs() };
    if (!(await poll(async () => !(await isInUse(one)), checks)))
      throw refusal('is in use on this machine: free it, or publish another one');
  }
}

/**
 * Runs `end`, which stops or removes services, and then waits until their ports are free on this machine. A local
 * cluster closes the ports some time after the pods are deleted, and the user's next command may need them.
 */
export async function withPortsReleased<T>(
  { isLocal, report, waits }: Pick<Session, 'isLocal' | 'report' | 'waits'>,
  followed: Pick<FollowedState, 'current'>,
  end: () => Promise<T>,
): Promise<T> {
  const before = followed.current();
  const result = await end();
  if (!isLocal) return result;
  let open = (await listHeldPorts(before)).filter(({ protocol }) => protocol !== 'SCTP');
  const hide = waits?.show(() => `the cluster has not closed port ${open[0]?.port}`);
  const areClosed = async (): Promise<boolean> => {
    // Stop waiting for ports that a service holds again, because another command may have restarted the service.
    const held = await listHeldPorts(followed.current());
    const left: LocalPort[] = [];
    for (const one of open) if (!held.some((other) => collide(one, other)) && (await isInUse(one))) left.push(one);
    open = left;
    return open.length === 0;
  };
  if (open.length > 0)
    await poll(areClosed, { clock: systemClock, interval: releasePollMs, timeoutMs: releaseTimeoutMs });
  hide?.();
  for (const { port, service } of open)
    report(`warning: port ${port} of service ${service} is still in use on this machine`);
  return result;
}

/**
 * Returns a warning for each ulimit that a local cluster cannot grant. The cluster's nodes inherit the hard limits of
 * the user who started the cluster.
 */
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
