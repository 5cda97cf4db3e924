/** Records the Events that explain why the proxy cannot serve a Service or a pod's host port as specified. */
import type { Pod, Service } from '@flotilla/api';
import type { EventRecorder } from '@flotilla/api-client';
import type { Logger } from '@flotilla/base';
import type { Denial, RouteNotices } from './table/dataplane.ts';
import type { PortClaim } from './port-clashes.ts';
import { type Route, placeText } from './table/route.ts';

interface ServiceEventsOptions {
  readonly events: EventRecorder;
  readonly logger: Logger;
  /** True if the proxy runs on the host, outside the cluster network. */
  readonly isOutside: boolean;
  /** Called with the port on which a route is served, or with the reason why the route is not served. */
  readonly noteServed: (route: Route, outcome: number | Denial) => void;
}

export function createServiceEvents({ events, logger, isOutside, noteServed }: ServiceEventsOptions) {
  const warnOwner = ({ owner, host, port }: PortClaim, { reason, message }: Denial): void => {
    logger.warn('failed to open a Service port', { owner: owner.metadata.name, host, port, reason: message });
    events.record(subjectOf(owner), { type: 'Warning', reason, message: `${placeText({ host, port })}: ${message}` });
  };
  const notices: RouteNotices = {
    bound(route, substitute) {
      const { owner, protocol, host, port } = route;
      noteServed(route, substitute);
      if (substitute === port) return;
      const place = placeText({ host, port: substitute });
      const message = `this user can't bind port ${port} on ${host}: use ${protocol} ${place}`;
      events.record(subjectOf(owner), { type: 'Normal', reason: 'ServedAtOtherPort', message });
    },
    taken(route) {
      // Only a proxy that runs outside the nodes reports a busy port. For a node's proxy a busy port is normal, because
      // the proxies of nodes that share a machine act as standbys for each other.
      if (!isOutside) return;
      const port = route.substitutePort === undefined ? 'the port' : `the port (without root: ${route.substitutePort})`;
      const message = `another program or cluster of this machine uses ${port}; stop it, or choose another port`;
      notices.denied(route, { reason: 'PortInUse', message });
    },
    denied(route, denial) {
      noteServed(route, denial);
      warnOwner(route, denial);
    },
  };
  const toldOfClash = new WeakSet<Route>();
  const onClash = (loser: Route, { owner }: Route): void => {
    if (toldOfClash.has(loser)) return;
    toldOfClash.add(loser);
    const message = `${subjectOf(owner).kind} ${owner.metadata.namespace}/${owner.metadata.name} uses the port; choose another one`;
    notices.denied(loser, { reason: 'PortInUse', message });
  };

  const onSubset = (service: Service): void => {
    const message =
      'the Service has so many ports that each node uses only some of its endpoints or external IPs; split it into several Services';
    events.record(subjectOf(service), { type: 'Warning', reason: 'TooManyPorts', message });
  };
  const onExternalIpRefused = (service: Service, message: string): void =>
    events.record(subjectOf(service), { type: 'Warning', reason: 'ExternalIPNotServed', message });
  return { notices, warnOwner, onClash, onSubset, onExternalIpRefused };
}

/**
 * Returns the object with `kind` and `apiVersion` filled in, as an Event needs them. Objects from a list response may
 * lack these fields.
 */
function subjectOf(owner: Service | Pod): Service | Pod {
  return { ...owner, apiVersion: 'v1', kind: 'containers' in owner.spec ? 'Pod' : 'Service' };
}
