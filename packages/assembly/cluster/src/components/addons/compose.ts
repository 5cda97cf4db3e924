/**
 * Starts the `compose` add-on. Its API objects are installed with the administrator's client, and its controller runs
 * as a dedicated user.
 */
import {
  customResourceDefinitions,
  validatingAdmissionPolicies,
  validatingAdmissionPolicyBindings,
} from '@flotilla/api';
import {
  type ComposeControllerOptions,
  controllerRules,
  electionName,
  stackServiceDefinition,
  stackServices,
  startComposeController,
  writersPolicy,
} from '@flotilla/compose/controller';
import { type Component, adminApi } from '../../manager/component.ts';
import { addonRights } from '../../objects/addon-rights.ts';
import { ensureObject } from '../../objects/ensure-object.ts';
import type { WantedObject } from '../../objects/wanted-objects.ts';
import { type ReplicaSettings, createReplication, startWithClient } from '@flotilla/api-client/daemon';
import { withMigratedServices } from '../../migration/format-0-compose.ts';

export interface ComposeOptions extends Pick<ComposeControllerOptions, 'identity' | 'leaseTtlSeconds' | 'host'> {
  readonly kubeconfig: string;
  /** The name of the user that `kubeconfig` authenticates as. */
  readonly userName: string;
  readonly replicas: ReplicaSettings;
}

export const compose: Component<ComposeOptions> = {
  async start({ kubeconfig, userName, replicas, ...settings }, context) {
    const options = { ...settings, replication: createReplication(replicas) };
    const api = adminApi(context);
    await withMigratedServices(api, async () => {
      for (const wanted of installation(userName)) await ensureObject(api, wanted);
    });
    const clientOptions = {
      kubeconfig,
      transport: 'grpc',
      fieldManager: 'compose-controller',
      campaigns: true,
    } as const;
    return await startWithClient(clientOptions, (client) =>
      Promise.resolve(startComposeController({ ...options, client, clock: context.clock, logger: context.logger() })),
    );
  },
};

/**
 * Returns the objects that the add-on installs, in order. The CustomResourceDefinition is last, so nobody can create a
 * StackService before the admission policy exists.
 */
function installation(name: string): readonly WantedObject[] {
  const binding = { policyName: writersPolicy.metadata.name, validationActions: ['Deny'] };
  return [
    ...addonRights({ name, electionName, controllerRules, kind: stackServices }),
    { type: validatingAdmissionPolicies, object: { ...writersPolicy } },
    { type: validatingAdmissionPolicyBindings, object: { metadata: writersPolicy.metadata, spec: binding } },
    { type: customResourceDefinitions, object: { ...stackServiceDefinition } },
  ];
}
