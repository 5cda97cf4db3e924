/**
 * Starts the `capacity` add-on. Its API objects are installed with the administrator's client, and its controller runs
 * as a dedicated user.
 */
import {
  customResourceDefinitions,
  mutatingAdmissionPolicies,
  mutatingAdmissionPolicyBindings,
  validatingAdmissionPolicies,
  validatingAdmissionPolicyBindings,
} from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import { errorMessageOf } from '@flotilla/base';
import * as addon from '@flotilla/capacity';
import { type Component, adminApi } from '../../manager/component.ts';
import { addonRights } from '../../objects/addon-rights.ts';
import { ensureObject } from '../../objects/ensure-object.ts';
import type { WantedObject } from '../../objects/wanted-objects.ts';
import { isAddonOff } from '../addon-watch.ts';
import { type ReplicaSettings, createReplication, startWithClient } from '@flotilla/api-client/daemon';

export interface CapacityOptions extends Pick<addon.CapacityControllerOptions, 'identity' | 'leaseTtlSeconds'> {
  readonly kubeconfig: string;
  /** The name of the user that `kubeconfig` authenticates as. */
  readonly userName: string;
  readonly replicas: ReplicaSettings;
}

export const capacity: Component<CapacityOptions> = {
  async start({ kubeconfig, userName, replicas, ...settings }, context) {
    const options = { ...settings, replication: createReplication(replicas) };
    const [admin, logger] = [adminApi(context), context.logger()];
    for (const wanted of installation(userName)) await ensureObject(admin, wanted);
    const clientOptions = {
      kubeconfig,
      transport: 'grpc',
      fieldManager: 'capacity-controller',
      campaigns: true,
    } as const;
    const running = await startWithClient(clientOptions, (client) =>
      Promise.resolve(addon.startCapacityController({ ...options, client, clock: context.clock, logger })),
    );
    return {
      ...running,
      async close() {
        await running.close();
        await withdrawIfDisabled(admin).catch((error: unknown) => {
          logger.warn('failed to check whether batch resources must be withdrawn', { reason: errorMessageOf(error) });
        });
      },
    };
  },
};

/**
 * If the capacity add-on has been disabled, withdraws the spare CPU and memory that it has advertised on Nodes for
 * batch pods. Nothing else would do so once the add-on's controller has stopped.
 */
async function withdrawIfDisabled(admin: ApiClient): Promise<void> {
  if (await isAddonOff(admin, 'capacity')) await addon.withdrawOffers(admin);
}

/**
 * Returns the objects that the add-on installs, in order. The CustomResourceDefinition is last, so a client that waits
 * for it can rely on the admission policies being installed too.
 */
function installation(name: string): readonly WantedObject[] {
  const { electionName, controllerRules, verticalPodAutoscalers: kind } = addon;
  return [
    ...addonRights({ name, electionName, controllerRules, kind }),
    { type: validatingAdmissionPolicies, object: addon.batchPolicy },
    { type: validatingAdmissionPolicyBindings, object: addon.batchBinding },
    { type: mutatingAdmissionPolicies, object: addon.sizingPolicy },
    { type: mutatingAdmissionPolicyBindings, object: addon.sizingBinding },
    { type: customResourceDefinitions, object: addon.autoscalerDefinition },
  ];
}
