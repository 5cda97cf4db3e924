/** Plain manifests for any Kubernetes: the objects that the controller would make, and what is lost without it. */
import type { KubeObject } from '@flotilla/api';
import { toObjectName } from '../stack-service/names.ts';
import type { StackService } from '../stack-service/stack-service.ts';
import { headlessService, networkObjects, networkAttachmentsOf } from './network.ts';
import { hasNamedUser, isFilled } from './pod-template.ts';
import type { Subject } from './subject.ts';
import { buildWorkloads } from './workloads.ts';

export interface Manifests {
  readonly objects: readonly KubeObject[];
  /** Each begins with the name of its service. */
  readonly warnings: readonly string[];
}

export function buildManifests(services: readonly StackService[]): Manifests {
  const taken = new Set(services.map(({ metadata }) => metadata.name));
  const objects: KubeObject[] = [];
  const warnings: string[] = [];
  for (const { metadata, spec } of services) {
    const subject: Subject = {
      namespace: metadata.namespace,
      name: metadata.name,
      spec,
      cluster: { nodes: [], hasManagers: true, hasVirtualIps: false },
    };
    const aliases = new Set(
      networkAttachmentsOf(spec.task)
        .flatMap((network) => network.aliases ?? [])
        .map((alias) => alias.toLowerCase()),
    );
    aliases.delete(subject.name);
    const named = [...aliases].filter((alias) => toObjectName(alias) === alias && !taken.has(alias));
    const service = headlessService(subject);
    for (const name of named) taken.add(name);
    objects.push(
      ...networkObjects(subject),
      ...named.map((name) => ({ ...service, metadata: { ...service.metadata, name, annotations: undefined } })),
      ...buildWorkloads(subject, { policy: spec.update ?? {}, isPaused: false, tolerated: 0 }),
    );
    const unnamed = [...aliases].filter((alias) => !named.includes(alias));
    warnings.push(...lossesOf(subject, unnamed).map((loss) => `${subject.name}: ${loss}`));
  }
  // YAML has no `undefined`.
  return { objects: JSON.parse(JSON.stringify(objects)) as KubeObject[], warnings };
}

function lossesOf({ spec }: Subject, unnamed: readonly string[]): readonly string[] {
  const { task, dependsOn = [] } = spec;
  const filled = (task.mounts ?? []).filter(isFilled).map(({ target }) => target);
  const anonymous = (task.mounts ?? [])
    .filter(({ type, source }) => type === 'volume' && !source)
    .map(({ target }) => target);
  const losses = [
    anonymous.length > 0 && `its anonymous volumes end with their pod (${anonymous.join(', ')}); give them names`,
    dependsOn.length > 0 && `it starts without waiting for ${dependsOn.map(({ service }) => service).join(', ')}`,
    spec.update?.failureAction === 'rollback' && 'a failed update is not rolled back',
    spec.mode === 'global-job' && 'Kubernetes has no global job, so its workload is left out',
    unnamed.length > 0 && `only Flotilla resolves ${unnamed.join(', ')}`,
    hasNamedUser(task) && `only Flotilla looks up the user "${task.user}"; use numbers`,
    filled.length > 0 && `only Flotilla fills an empty volume from the image (${filled.join(', ')})`,
  ];
  return losses.filter((loss) => loss !== false);
}
