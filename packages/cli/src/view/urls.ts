/**
 * Reports the URLs of a cluster's LoadBalancer Services and Ingresses for `flotilla up`. It does not connect to check
 * them, because the pods would see each such connection.
 */
import { type Ingress, type KubeObject, type Service, ingresses, services } from '@flotilla/api';
import { type ApiClient, type Informer, createInformer, keyOf } from '@flotilla/api-client';
import { ingressUrls, serviceProblem, serviceUrls } from '@flotilla/api/urls';
import { type Clock, type TaskGroup, isInRanges, stringifyExactJson, poll } from '@flotilla/base';

export interface FollowUrlsOptions {
  readonly api: ApiClient;
  /**
   * The CIDR range of the cluster's load balancer addresses. After the range has changed, a Service or Ingress keeps
   * its old addresses until its status is updated. Those addresses may now belong to another cluster.
   */
  readonly range: string;
  readonly clock: Clock;
  /**
   * Prints the line for a Service or Ingress. It is called when the object first gets URLs, and whenever they change.
   */
  readonly print: (line: string) => void;
}

/**
 * How long `up` delays its first output while it waits for load balancer addresses. An address that is assigned later
 * is printed when it arrives.
 */
const addressTimeoutMs = 3_000;
const pauseMs = 20;

/**
 * Watches LoadBalancer Services and Ingresses and prints their URLs, until the task group is closed. Resolves once the
 * existing Services have been printed, or after a short timeout.
 * @returns a function that returns the current lines
 */
export async function followUrls(
  group: TaskGroup,
  { api, range, clock, print }: FollowUrlsOptions,
): Promise<() => readonly string[]> {
  const isOutdated = ({ status }: Service | Ingress): boolean =>
    (stringifyExactJson(status ?? {}).match(/\b127(\.\d+){3}/gu) ?? []).some(
      (ip) => !isInRanges(ip, [range, '127.0.0.0/24']),
    );
  const follow = <T extends Service | Ingress>(informer: Informer<T>, describe: (object: T) => string | undefined) => {
    const lineOf = (object: T): string | undefined => (isOutdated(object) ? undefined : describe(object));
    const tell = (old: T | undefined, object: T): void => {
      const line = lineOf(object);
      if (line !== undefined && line !== (old && lineOf(old))) print(line);
    };
    informer.onChange({ added: (object) => tell(undefined, object), updated: tell });
    informer.start(group);
    return () => informer.list().flatMap((object) => lineOf(object) ?? []);
  };
  const balancers = createInformer(api, services, { clock, fieldSelector: 'spec.type=LoadBalancer' });
  const routes = createInformer(api, ingresses, { clock });
  const sources = [follow(routes, ingressLine), follow(balancers, serviceLine)];

  const isComplete = (): boolean =>
    routes.hasSynced() &&
    balancers.hasSynced() &&
    !balancers.list().some(waitsForAddress) &&
    ![...routes.list(), ...balancers.list()].some(isOutdated);
  const polling = { clock, interval: pauseMs, timeoutMs: addressTimeoutMs, wakeSignals: [group.signal] };
  await poll(() => isComplete() || group.signal.aborted, polling);
  return () => sources.flatMap((lines) => lines());
}

/**
 * Returns true if the Service is still expected to get an address. A Service with a `loadBalancerClass` is excluded,
 * because its address comes from another controller, which may not be installed.
 */
function waitsForAddress(service: Service): boolean {
  return service.spec.loadBalancerClass === undefined && serviceLine(service) === undefined;
}

export function serviceLine(service: Service): string | undefined {
  const problem = serviceProblem(service);
  return line('Service', service, [...serviceUrls(service), ...(problem === undefined ? [] : [`(! ${problem})`])]);
}

/**
 * Returns the line that shows an Ingress's URLs, or undefined if it has none.
 * @param problem if given, it is shown instead of the URLs
 */
export function ingressLine(ingress: Ingress, problem?: string): string | undefined {
  return line('Ingress', ingress, problem === undefined ? ingressUrls(ingress) : [`(! ${problem})`]);
}

function line(kind: string, object: KubeObject, words: readonly string[]): string | undefined {
  const name = object.metadata.namespace === 'default' ? object.metadata.name : keyOf(object);
  // Percent-encode control characters, because an Ingress path may contain them and the terminal would interpret them.
  return words.length === 0 ? undefined : `${kind} ${name}: ${words.join(' ').replace(/\p{Cc}/gu, encodeURI)}`;
}
