/** The page of one object, with its tabs. */
import type { KubeObject } from '@flotilla/api';
import type { VNode } from 'preact';
import { healthOf } from '../../objects/health.ts';
import { type Reference, isKind } from '../../objects/kinds.ts';
import { Problems, State } from '../../parts/marks.tsx';
import { linkTo } from '../../objects/route.ts';
import { useObjects } from '../../server/use-objects.ts';
import { Logs } from './logs.tsx';
import { Summary } from './summary.tsx';
import { Terminal } from './terminal.tsx';
import { Yaml } from './yaml.tsx';

function tabsOf(
  object: KubeObject,
): readonly { readonly name: string; readonly title: string; readonly content: VNode }[] {
  const ofAll = [
    { name: 'summary', title: 'Summary', content: <Summary object={object} /> },
    { name: 'yaml', title: 'YAML', content: <Yaml object={object} /> },
  ];
  if (!isKind(object, 'Pod')) return ofAll;
  return [
    ...ofAll,
    { name: 'logs', title: 'Logs', content: <Logs pod={object} /> },
    { name: 'terminal', title: 'Terminal', content: <Terminal pod={object} /> },
  ];
}

export function ObjectPage({ reference, tab }: { readonly reference: Reference; readonly tab: string }): VNode {
  const { kind, namespace } = reference;
  const reading = useObjects(kind, { namespace, fieldSelector: `metadata.name=${reference.name}` });
  const object = reading.value?.[0];
  const tabs = object ? tabsOf(object) : [];
  return (
    <>
      <div>
        <small>
          {kind}
          {namespace && ` in ${namespace}`}
        </small>
        <h1>{reference.name}</h1>
        {object && <State {...healthOf(object)} />}
        {reading.value?.length === 0 && <p class="quiet">There is no such {kind}. It may have been deleted.</p>}
        <Problems readings={[reading]} />
      </div>
      <nav aria-label="Tabs">
        {tabs.map(({ name, title }) => (
          <a key={name} href={linkTo({ object: reference, tab: name })} aria-current={name === tab && 'page'}>
            {title}
          </a>
        ))}
      </nav>
      {tabs.find(({ name }) => name === tab)?.content}
    </>
  );
}
