/**
 * The ServiceCIDR controller. It marks each ServiceCIDR as Ready, and uses a finalizer to keep a deleted one until no
 * IPAddress depends on it. kube-apiserver needs this controller. Flotilla's API server does the same work itself,
 * usually before the controller does.
 */
import { type ServiceCIDR, findCondition, ipAddresses, serviceCidrs, timestamp } from '@flotilla/api';
import { keyOf, unlessNotFound } from '@flotilla/api-client';
import { isInRanges } from '@flotilla/base';
import type { Caches } from '../caches/caches.ts';
import type { ControllerDefinition } from '../framework/controller.ts';
import { removeFinalizer } from '../ownership/finalizer.ts';

const finalizer = 'networking.k8s.io/service-cidr-finalizer';
/**
 * How long a deleted ServiceCIDR keeps its finalizer, in milliseconds, so that every API server has time to stop
 * allocating from it.
 */
const deletionGraceMs = 10_000;

const ready = { type: 'Ready', status: 'True', reason: '', message: 'Kubernetes Service CIDR is ready' };
const terminating = {
  type: 'Ready',
  status: 'False',
  reason: 'Terminating',
  message: 'There are still IPAddresses referencing the ServiceCIDR, please remove them or create a new ServiceCIDR',
};

const isDeleted = ({ metadata }: ServiceCIDR): boolean => metadata.deletionTimestamp !== undefined;

export const serviceCidrController: ControllerDefinition = {
  name: 'service-cidr-controller',
  serviceAccount: 'service-cidrs-controller',
  workers: 1,
  reads: [serviceCidrs, ipAddresses],
  register(context) {
    const { caches, client, clock, enqueueOn } = context;
    const resource = client.resource(serviceCidrs);
    const deleted = (): readonly string[] => caches.of(serviceCidrs).list().filter(isDeleted).map(keyOf);
    enqueueOn(serviceCidrs, (range) => [keyOf(range), ...deleted()]);
    enqueueOn(ipAddresses, deleted);

    const report = async (range: ServiceCIDR, condition: typeof ready, signal: AbortSignal): Promise<void> => {
      if (findCondition(range, 'Ready')?.status === condition.status) return;
      const others = (range.status?.conditions ?? []).filter(({ type }) => type !== 'Ready');
      const conditions = [...others, { ...condition, lastTransitionTime: timestamp(clock.wallMs()) }];
      await unlessNotFound(resource.updateStatus({ ...range, status: { conditions } }, { signal }));
    };

    return async (key, signal) => {
      const range = caches.of(serviceCidrs).get(key);
      if (!range) return undefined;
      const { finalizers = [], deletionTimestamp } = range.metadata;
      if (deletionTimestamp === undefined) {
        const metadata = { ...range.metadata, finalizers: [...finalizers, finalizer] };
        if (finalizers.includes(finalizer)) await report(range, ready, signal);
        else await unlessNotFound(resource.update({ ...range, metadata }, { signal }));
      } else if (isInUse(caches, range)) {
        await report(range, terminating, signal);
      } else if (finalizers.includes(finalizer)) {
        const requeueAfterMs = Date.parse(deletionTimestamp) + deletionGraceMs - clock.wallMs();
        if (requeueAfterMs > 0) return { requeueAfterMs };
        await removeFinalizer(context, { type: serviceCidrs, object: range, finalizer }, signal);
      }
      return undefined;
    };
  },
};

/** Returns true if an allocated IPAddress is in this ServiceCIDR and in no other ServiceCIDR that will remain. */
function isInUse(caches: Caches, { spec }: ServiceCIDR): boolean {
  const staying = caches
    .of(serviceCidrs)
    .list()
    .flatMap((other) => (isDeleted(other) ? [] : (other.spec.cidrs ?? [])));
  return caches
    .of(ipAddresses)
    .list()
    .filter(({ metadata }) => metadata.labels?.['ipaddress.kubernetes.io/managed-by'] === 'ipallocator.k8s.io')
    .some(({ metadata: { name } }) => isInRanges(name, spec.cidrs ?? []) && !isInRanges(name, staying));
}
