/** Tells where the load balancers and Ingresses of a cluster answer. It opens no connection to them: a pod would see each one. */
import { type Ingress, type KubeObject, type Service, ingresses, services } from '@flotilla/api';
import { type ApiClient, type Informer, createInformer, keyOf } from '@flotilla/api-client';
import { ingressUrls, serviceProblem, serviceUrls } from '@flotilla/api/urls';
import { type Clock, type TaskGroup, isInRanges, sleep } from '@flotilla/base';

export interface FollowUrlsOptions {
  readonly api: ApiClient;
  /** The load balancers' range. After it has moved, a status names another cluster's addresses until it is rewritten. */
  readonly range: string;
  readonly clock: Clock;
  /** Gets the line of an object when it gets its URLs, and when they change. */
  readonly print: (line: string) => void;
}

/** The longest time that the first output of `up` waits for an address. A later address is printed when it comes. */
const addressTimeoutMs = 3_000;
const pauseMs = 20;

/**
 * Follows for as long as the group lives. Resolves when the Services of this moment have been printed.
 * @returns a function that gives the present lines
 */
export async function followUrls(
  group: TaskGroup,
  { api, range, clock, print }: FollowUrlsOptions,
): Promise<() => readonly string[]> {
  const isOutdated = ({ status }: Service | Ingress): boolean =>
    (JSON.stringify(status ?? {}).match(/\b127(\.\d+){3}/gu) ?? []).some(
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

  const deadlineMs = clock.monotonicMs() + addressTimeoutMs;
  const isComplete = (): boolean =>
    routes.hasSynced() &&
    balancers.hasSynced() &&
    !balancers.list().some(waitsForAddress) &&
    ![...routes.list(), ...balancers.list()].some(isOutdated);
  while (!isComplete() && clock.monotonicMs() < deadlineMs && !group.signal.aborted) {
    await sleep(clock, pauseMs, group.signal);
  }
  return () => sources.flatMap((lines) => lines());
}

/** A Service with a class gets its address from another program, which may never come. */
function waitsForAddress(service: Service): boolean {
  return service.spec.loadBalancerClass === undefined && serviceLine(service) === undefined;
}

export function serviceLine(service: Service): string | undefined {
  const problem = serviceProblem(service);
  return line('Service', service, [...serviceUrls(service), ...(problem === undefined ? [] : [`(! ${problem})`])]);
}

/** @param problem shown instead of the URLs */
export function ingressLine(ingress: Ingress, problem?: string): string | undefined {
  return line('Ingress', ingress, problem === undefined ? ingressUrls(ingress) : [`(! ${problem})`]);
}

function line(kind: string, object: KubeObject, words: readonly string[]): string | undefined {
  const name = object.metadata.namespace === 'default' ? object.metadata.name : keyOf(object);
  // A path may hold control characters, which the terminal would obey.
  return words.length === 0 ? undefined : `${kind} ${name}: ${words.join(' ').replace(/\p{Cc}/gu, encodeURI)}`;
}
