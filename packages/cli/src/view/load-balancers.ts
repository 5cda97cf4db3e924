/** Tells where the load balancers of a cluster answer on this machine. It opens no connection to them: a pod would see each one. */
import { type Service, services } from '@flotilla/api';
import { type ApiClient, createInformer, keyOf } from '@flotilla/api-client';
import { type Clock, type TaskGroup, sleep } from '@flotilla/base';
import { balancerUrls } from './service-url.ts';

export interface LoadBalancersOptions {
  readonly api: ApiClient;
  readonly clock: Clock;
  /** Gets the line of a service when the service gets its address, and when its address or its ports change. */
  readonly print: (line: string) => void;
}

/** The longest time that the first output of `up` waits for an address. A later address is printed when it comes. */
const addressTimeoutMs = 3_000;
const pauseMs = 20;

/**
 * Follows for as long as the group lives. Resolves when the services of this moment have been printed.
 * @returns a function that gives the present lines
 */
export async function followLoadBalancers(
  group: TaskGroup,
  { api, clock, print }: LoadBalancersOptions,
): Promise<() => readonly string[]> {
  const informer = createInformer(api, services, { clock, fieldSelector: 'spec.type=LoadBalancer' });
  const lines = new Map<string, string>();
  /** One change at a time, in their order. */
  let telling = Promise.resolve();
  const tell = (service: Service): void => {
    telling = telling.then(async () => {
      const line = await lineOf(service);
      if (line !== '' && line !== lines.get(keyOf(service))) print(line);
      lines.set(keyOf(service), line);
    });
  };
  const forget = (service: Service): void => {
    telling = telling.then(() => void lines.delete(keyOf(service)));
  };
  informer.onChange({ added: tell, updated: (_, service) => tell(service), deleted: forget });
  informer.start(group);

  const deadlineMs = clock.monotonicMs() + addressTimeoutMs;
  const isComplete = (): boolean => informer.hasSynced() && !informer.list().some(waitsForAddress);
  while (!isComplete() && clock.monotonicMs() < deadlineMs && !group.signal.aborted) {
    await sleep(clock, pauseMs, group.signal);
  }
  await telling;
  return () => [...lines.values()].filter((line) => line !== '');
}

/** A service with a class gets its address from another program, which may never come. */
function waitsForAddress({ spec, status }: Service): boolean {
  return spec.loadBalancerClass === undefined && (status?.loadBalancer?.ingress ?? []).length === 0;
}

/** Empty for a service without an address. */
async function lineOf(service: Service): Promise<string> {
  const urls = await balancerUrls(service);
  const name = service.metadata.namespace === 'default' ? service.metadata.name : keyOf(service);
  return urls.length === 0 ? '' : `Service ${name}: ${urls.join(' ')}`;
}
