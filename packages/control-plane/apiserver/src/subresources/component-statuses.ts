/**
 * Serves `componentstatuses`, which reports whether the store responds and whether the scheduler and the controller
 * manager each have a leader. Kubernetes probes ports on its own machine, which fails when the components run
 * elsewhere. Flotilla checks the leader's Lease instead, which works wherever they run.
 */
import { type Clock, OperatingError } from '@flotilla/base';
import { type KubeObject, type Lease, isReason, leases } from '@flotilla/api';
import { type HealthCheck, runChecks } from '../discovery/health.ts';
import type { Registry } from '../registry/registry.ts';
import type { RequestContext } from '../registry/request.ts';
import type { SubresourceHandler } from './dispatch.ts';

interface Sources {
  readonly registry: Registry;
  readonly clock: Clock;
  /** The health check of the store. It throws if the store does not respond. */
  readonly store: HealthCheck;
}

export function componentStatusesHandler({ registry, clock, store }: Sources): SubresourceHandler {
  const leads = (name: string, context: RequestContext): HealthCheck => {
    return async (signal) => checkLease(name, await readLease(registry, name, { ...context, signal }), clock.wallMs());
  };
  return {
    async list(_target, context) {
      const checks = {
        'controller-manager': leads('kube-controller-manager', context),
        'etcd-0': store,
        scheduler: leads('kube-scheduler', context),
      };
      return (await runChecks(checks, context.signal)).map(({ name, problem }): KubeObject => {
        const condition = {
          type: 'Healthy',
          status: problem === undefined ? 'True' : 'False',
          message: problem ?? 'ok',
        };
        const status = { apiVersion: 'v1', kind: 'ComponentStatus', metadata: { name }, conditions: [condition] };
        return status;
      });
    },
  };
}

async function readLease(registry: Registry, name: string, context: RequestContext): Promise<Lease | undefined> {
  try {
    const target = { kind: leases, namespace: 'kube-system', name };
    return (await registry.get(target, '', '', context)) as Lease;
  } catch (error) {
    if (isReason(error, 'NotFound')) return undefined;
    throw error;
  }
}

function checkLease(name: string, lease: Lease | undefined, nowMs: number): void {
  const { holderIdentity = '', renewTime = '', leaseDurationSeconds = 0 } = lease?.spec ?? {};
  const isHeld = holderIdentity !== '' && Date.parse(renewTime) + leaseDurationSeconds * 1_000 >= nowMs;
  if (isHeld) return;
  const since = renewTime === '' ? '' : ` since ${renewTime}`;
  throw new OperatingError('COMPONENT_ABSENT', `${name} has no active leader${since}`);
}
