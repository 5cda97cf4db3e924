/**
 * The page of one object, with its tabs. Secret values are masked in this file, so that no tab receives them until the
 * user reveals them.
 */
import type { KubeObject } from '@flotilla/api';
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { type Reference, isKind } from '../../objects/kinds.ts';
import { linkTo } from '../../objects/route.ts';
import { holdsSecret, withSecretsHidden } from '../../objects/secrets.ts';
import { lazyComponent } from '../../parts/lazy.tsx';
import { Problems, State } from '../../parts/marks.tsx';
import { findServedResource } from '../../server/discovery.ts';
import { useComposeServices, useHealth } from '../../server/use-answers.ts';
import { useObjects } from '../../server/use-objects.ts';
import { useIsAllowed } from '../../server/use-permissions.ts';
import { hasPods } from '../../server/use-workloads.ts';
import { Actions } from './actions.tsx';
import { PodLogs, ServiceLogs, WorkloadLogs } from './logs.tsx';
import { Summary } from './summary.tsx';
import { Terminal } from './terminal.tsx';

const Yaml = lazyComponent(async () => (await import('./yaml.tsx')).Yaml);
const LostDraft = lazyComponent(async () => (await import('./yaml.tsx')).LostDraft);

interface Tab {
  readonly name: string;
  readonly title: string;
  readonly content: VNode;
}

function tabsOf(
  stored: KubeObject,
  { isRevealed, mayExec }: Record<'isRevealed' | 'mayExec', boolean>,
): readonly Tab[] {
  const isHidden = !isRevealed && holdsSecret(stored);
  const object = isHidden ? withSecretsHidden(stored) : stored;
  const ofAll = [
    { name: 'summary', title: 'Summary', content: <Summary object={object} /> },
    { name: 'yaml', title: 'YAML', content: <Yaml key={String(isHidden)} object={object} isHidden={isHidden} /> },
  ];
  if (isKind(object, 'StackService'))
    return [...ofAll, { name: 'logs', title: 'Logs', content: <ServiceLogs service={object} /> }];
  if (hasPods(object)) return [...ofAll, { name: 'logs', title: 'Logs', content: <WorkloadLogs workload={object} /> }];
  if (!isKind(object, 'Pod')) return ofAll;
  return [
    ...ofAll,
    { name: 'logs', title: 'Logs', content: <PodLogs pod={object} /> },
    ...(mayExec ? [{ name: 'terminal', title: 'Terminal', content: <Terminal pod={object} /> }] : []),
  ];
}

export function ObjectPage({ reference, tab }: { readonly reference: Reference; readonly tab: string }): VNode {
  const { kind, namespace, name = '' } = reference;
  const [isRevealed, setIsRevealed] = useState(false);
  const reading = useObjects(kind, { namespace, fields: { 'metadata.name': name } });
  const object = reading.value?.find(({ metadata }) => metadata.name === name);
  const pod = { apiVersion: 'v1', kind: 'Pod', metadata: { name, ...(namespace && { namespace }) } };
  const mayExec = useIsAllowed({ verb: 'create', object: pod, subresource: 'exec' }) === true;
  const tabs = object ? tabsOf(object, { isRevealed, mayExec }) : [];
  const assess = useHealth(namespace, object ? [object] : []);
  const compose = useComposeServices(namespace, kind === 'StackService');
  const resource = findServedResource(kind);
  return (
    <>
      <div class="bar heading">
        <div>
          <small>
            <a href={linkTo({ page: kind })}>{resource?.title ?? kind}</a>
            {resource?.isNamespaced && ` in ${namespace}`}
          </small>
          <h1>{(object && compose.find(object)?.name) ?? name}</h1> {object && <State {...assess(object)} />}
        </div>
        {object && (
          <div class="buttons">
            {holdsSecret(object) && (
              <button onClick={() => setIsRevealed(!isRevealed)}>{isRevealed ? 'Hide values' : 'Reveal values'}</button>
            )}
            <Actions key={object.metadata.uid} object={object} />
          </div>
        )}
      </div>
      {reading.value && !object && <p class="quiet">There is no such {kind}. It may have been deleted.</p>}
      {reading.value && !object && <LostDraft reference={reference} />}
      <Problems readings={[reading]} />
      <nav aria-label="Tabs" class="tabs">
        {tabs.map((one) => (
          <a
            key={one.name}
            href={linkTo({ object: reference, tab: one.name })}
            aria-current={one.name === tab && 'page'}
          >
            {one.title}
          </a>
        ))}
      </nav>
      {tabs.find((one) => one.name === tab)?.content}
    </>
  );
}
