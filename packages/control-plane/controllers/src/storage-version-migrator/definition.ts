/**
 * Records a migration on the CustomResourceDefinition of its resource, if there is one. After a successful migration,
 * `status.storedVersions` lists only the storage version, so the older versions can be removed from the definition.
 */
import { type Condition, type CustomResourceDefinition, customResourceDefinitions, findCondition } from '@flotilla/api';
import { unlessNotFound } from '@flotilla/api-client';
import { withCondition } from '../framework/conditions.ts';
import type { ControllerContext } from '../framework/controller.ts';

const type = 'StorageMigrating';

interface Report {
  readonly condition: Omit<Condition, 'type' | 'lastTransitionTime'>;
  readonly storedVersions?: readonly string[];
}

async function report(
  { client, clock }: ControllerContext,
  {
    name,
    compute,
  }: { readonly name: string; readonly compute: (definition: CustomResourceDefinition) => Report | undefined },
  signal: AbortSignal,
): Promise<void> {
  const definitions = client.resource(customResourceDefinitions);
  const definition = await unlessNotFound(definitions.get({ name }, { signal }));
  const { condition, ...others } = (definition && compute(definition)) ?? {};
  if (!definition || !condition) return;
  const conditions = withCondition(definition.status?.conditions, { type, ...condition }, clock.wallMs());
  const body = {
    metadata: { resourceVersion: definition.metadata.resourceVersion },
    status: { ...others, conditions },
  };
  await definitions.patch({ name }, { type: 'application/merge-patch+json', body }, { subresource: 'status', signal });
}

export function beginOnDefinition(
  context: ControllerContext,
  { name, migration }: { readonly name: string; readonly migration: string },
  signal: AbortSignal,
): Promise<void> {
  const running = { status: 'True', reason: 'MigrationRunning', message: `Migration ${migration} is running` };
  const compute = ({ metadata }: CustomResourceDefinition): Report => ({
    condition: { ...running, observedGeneration: metadata.generation },
  });
  return report(context, { name, compute }, signal);
}

export function endOnDefinition(
  context: ControllerContext,
  { name, isSuccess }: { readonly name: string; readonly isSuccess: boolean },
  signal: AbortSignal,
): Promise<void> {
  const compute = (definition: CustomResourceDefinition): Report | undefined => {
    const running = findCondition(definition, type);
    if (running?.status !== 'True') return undefined;
    const ended = { status: 'False', observedGeneration: definition.metadata.generation };
    if (!isSuccess) return { condition: { ...ended, reason: 'MigrationFailed', message: 'The migration has failed' } };
    const succeeded = (rest: string) => ({
      ...ended,
      reason: 'MigrationSucceeded',
      message: `The migration has succeeded ${rest}`,
    });
    // If the definition changed meanwhile, some objects may have been written in another version.
    if (running.observedGeneration !== definition.metadata.generation)
      return { condition: succeeded('but the stored versions have not been updated due to a generation mismatch') };
    const storedVersions = definition.spec.versions.filter(({ storage }) => storage).map((version) => version.name);
    return { condition: succeeded('and the stored versions have been updated'), storedVersions };
  };
  return report(context, { name, compute }, signal);
}
