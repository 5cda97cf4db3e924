/**
 * The page that lists all kinds which the API server serves, and the generic page that lists the objects of one kind
 * with the server's table columns.
 */
import type { Cell, KubeObject } from '@flotilla/api';
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { labelTexts } from '../objects/endpoints.ts';
import { cellText } from '../objects/listing.ts';
import { linkTo } from '../objects/route.ts';
import { type Column, List, ageColumn } from '../parts/list.tsx';
import { Link, Notice, Switch } from '../parts/marks.tsx';
import { findServedResource, useDiscovery } from '../server/discovery.ts';
import { type Scope, useTable } from '../server/use-objects.ts';

export function KindsPage(): VNode {
  const [filter, setFilter] = useState('');
  const found = (useDiscovery().value ?? []).filter(({ kind, plural, group, shortNames }) =>
    [kind, plural, group, ...shortNames].join(' ').toLowerCase().includes(filter.trim().toLowerCase()),
  );
  const groups = [...Map.groupBy(found, ({ group }) => group)].sort(([one], [other]) => one.localeCompare(other));
  return (
    <section aria-label="All kinds">
      <div class="bar">
        <h2>
          All kinds <span class="count">{found.length}</span>
        </h2>
        <input
          type="search"
          aria-label="Filter kinds"
          placeholder="Filter"
          onInput={(event) => setFilter(event.currentTarget.value)}
        />
      </div>
      <div class="directory">
        {groups.map(([group, resources]) => (
          <div key={group}>
            <h3>{group || 'core'}</h3>
            {resources.map(({ kind, title }) => (
              <a href={linkTo({ page: kind })}>{title}</a>
            ))}
          </div>
        ))}
      </div>
    </section>
  );
}

interface Row extends KubeObject {
  readonly cells: readonly Cell[];
}

export function KindPage({ kind, namespace }: Scope & { readonly kind: string }): VNode {
  const [isWide, setIsWide] = useState(false);
  const reading = useTable({ kind, namespace });
  const resource = findServedResource(kind);
  if (!resource) return <Notice tone="waiting">The server does not have the kind {kind}.</Notice>;
  const { columnDefinitions = [], rows } = reading.value ?? {};
  const nameColumn: Column<Row> = {
    title: 'Name',
    sortKey: ({ metadata }) => metadata.name,
    cell: ({ metadata }) => (
      <>
        <Link to={{ kind, namespace: metadata.namespace, name: metadata.name }} />
        {!namespace && <small>{metadata.namespace}</small>}
      </>
    ),
  };
  const others = columnDefinitions.flatMap(({ name, priority }, index): Column<Row>[] => {
    if (name === 'Name' || (priority > 0 && !isWide)) return [];
    const cell = ({ cells }: Row): string => cellText(cells[index]);
    return [{ title: name, cell, sortKey: name === 'Age' ? ageColumn.sortKey : cell }];
  });
  return (
    <List<Row>
      title={resource.title}
      objects={(rows ?? []).map(({ object, cells }) => ({ ...(object as KubeObject), cells }))}
      columns={[nameColumn, ...others]}
      readings={[reading]}
      textOf={({ metadata, cells }) =>
        [metadata.namespace, metadata.name, ...labelTexts(metadata.labels), ...cells.map(cellText)].join(' ')
      }
      empty={`No ${resource.title} found${namespace && resource.isNamespaced ? ` in ${namespace}` : ''}.`}
    >
      {columnDefinitions.some(({ priority }) => priority > 0) && <Switch label="Wide" onChange={setIsWide} />}
    </List>
  );
}
