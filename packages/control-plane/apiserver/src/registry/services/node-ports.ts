/**
 * Allocates the node ports of Services, and the health check node ports on which a load balancer checks whether a node
 * has pods of a Service. A port number belongs to one Service, which may use it with several protocols.
 */
import {
  type Service,
  type ServicePort,
  type ServiceSpec,
  hasHealthCheck,
  hasNodePorts,
  internalError,
  invalidField,
  invalidObject,
  services,
} from '@flotilla/api';
import { OperatingError } from '@flotilla/base';
import type { Allocator } from './allocator.ts';
import type { Candidates, Reservations } from './reservations.ts';

export interface PortRange extends Candidates {
  readonly text: string;
  contains(port: number): boolean;
}

/**
 * Parses a port range such as `30000-32767`.
 * @throws OperatingError `INVALID_PORT_RANGE` if the range is invalid.
 */
export function portRange(text: string): PortRange {
  const [, first = 0, last = 0] = (/^(\d{1,5})-(\d{1,5})$/.exec(text) ?? []).map(Number);
  if (first < 1 || last > 65_535 || last < first) {
    throw new OperatingError('INVALID_PORT_RANGE', `"${text}" is not a port range such as 30000-32767`);
  }
  const size = last - first + 1;
  return {
    text,
    size,
    drawnFrom: size < 16 ? 0 : Math.min(Math.max(16, Math.floor(size / 32)), 128),
    at: (index) => String(first + index),
    contains: (port) => port >= first && port <= last,
  };
}

/**
 * Builds the error for a requested port that cannot be allocated. Node ports and health check ports use different
 * errors.
 */
type Reject = (port: number, problem: string) => Error;

export function serviceNodePorts(range: PortRange, reserved: Reservations): Allocator {
  return {
    async allocate(service, old, signal) {
      const had = new Set(old ? nodePortsOf(old) : []);
      /**
       * The ports that this write allocates. A requested port maps to the function that builds its conflict error, and
       * an automatically chosen port maps to undefined.
       */
      const taken = new Map<number, Reject | undefined>();
      const except = new Set([...had].map(String));
      const draw = async (what: string): Promise<number> => {
        const drawn = await reserved.draw(range, { except, signal });
        if (drawn === undefined) throw internalError(`failed to allocate a ${what}: range is full`);
        taken.set(Number(drawn), undefined);
        except.add(drawn);
        return Number(drawn);
      };
      const request = (port: number, reject: Reject): number => {
        if (had.has(port) || taken.has(port)) return port;
        if (!range.contains(port)) {
          throw reject(port, `provided port is not in the valid range. The range of valid ports is ${range.text}`);
        }
        taken.set(port, reject);
        except.add(String(port));
        return port;
      };
      const spec = await completed(service, { draw, request });
      const object = { ...service, spec };
      const wanted = new Set(nodePortsOf(object));
      const { namespace = '', name, uid = '' } = service.metadata;
      const claims = [...taken].map(([port, reject]) =>
        reserved.take(String(port), {
          value: `${namespace}/${name}/${uid}`,
          taken: () => reject?.(port, 'provided port is already allocated') ?? 'retry',
        }),
      );
      return {
        object,
        guards: claims.map(({ guard }) => guard),
        operations: [
          ...claims.map(({ operation }) => operation),
          ...[...had].filter((port) => !wanted.has(port)).map((port) => reserved.release(String(port))),
        ],
      };
    },
    release: (service) => nodePortsOf(service).map((port) => reserved.release(String(port))),
  };
}

/**
 * Returns the node ports that a Service owns, without duplicates. A Service of a type without node ports, such as
 * ExternalName, owns none even if it sets `nodePort`.
 */
export function nodePortsOf({ spec }: Service): readonly number[] {
  if (!hasNodePorts(spec)) return [];
  const { ports = [], healthCheckNodePort = 0 } = spec;
  const all = [...ports.map(({ nodePort = 0 }) => nodePort), healthCheckNodePort];
  return [...new Set(all.filter((port) => port !== 0))];
}

interface PortSource {
  draw(what: string): Promise<number>;
  request(port: number, reject: Reject): number;
}

async function completed({ metadata, spec }: Service, { draw, request }: PortSource): Promise<ServiceSpec> {
  const { ports = [], allocateLoadBalancerNodePorts = true, healthCheckNodePort = 0 } = spec;
  if (!hasNodePorts(spec)) return spec;
  const isDrawn = spec.type === 'NodePort' || allocateLoadBalancerNodePorts;
  const rejectPort =
    (index: number): Reject =>
    (port, problem) =>
      invalidObject(services, metadata.name, [invalidField(`spec.ports[${index}].nodePort`, port, problem)]);
  // Ports with the same number but different protocols share one node port: the first one that is requested explicitly,
  // or else the first one that is allocated.
  const shared = new Map(ports.toReversed().flatMap(({ port, nodePort }) => (nodePort ? [[port, nodePort]] : [])));
  const served: ServicePort[] = [];
  for (const [index, port] of ports.entries()) {
    const wanted = port.nodePort || (isDrawn ? shared.get(port.port) : 0);
    const nodePort = wanted ? request(wanted, rejectPort(index)) : isDrawn && (await draw('nodePort'));
    served.push(nodePort ? { ...port, nodePort } : port);
    if (nodePort && !shared.has(port.port)) shared.set(port.port, nodePort);
  }
  if (!hasHealthCheck(spec)) return { ...spec, ports: served };
  const rejectHealthCheckPort: Reject = (port, problem) =>
    internalError(`failed to allocate requested HealthCheck NodePort ${port}: ${problem}`);
  if (served.some(({ nodePort }) => healthCheckNodePort !== 0 && nodePort === healthCheckNodePort)) {
    throw rejectHealthCheckPort(healthCheckNodePort, 'provided port is already allocated');
  }
  const health = healthCheckNodePort
    ? request(healthCheckNodePort, rejectHealthCheckPort)
    : await draw('HealthCheck NodePort');
  return { ...spec, ports: served, healthCheckNodePort: health };
}
