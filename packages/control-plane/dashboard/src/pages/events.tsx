/** The page that lists Events, newest first. */
import type { Event, KubeObject } from '@flotilla/api';
import type { VNode } from 'preact';
import { qualifiedKindName } from '../objects/kinds.ts';
import { type Column, List } from '../parts/list.tsx';
import { Age, Link, State } from '../parts/marks.tsx';
import { type Scope, useObjects } from '../server/use-objects.ts';

function timeOf(event: Event): string {
  return (
    event.series?.lastObservedTime ?? event.lastTimestamp ?? event.eventTime ?? event.metadata.creationTimestamp ?? ''
  );
}

const columns: readonly Column<Event>[] = [
  {
    title: 'Object',
    cell({ involvedObject }) {
      const { apiVersion, kind, namespace, name } = involvedObject ?? {};
      return (
        <>
          <Link to={{ kind: qualifiedKindName({ apiVersion, kind }), namespace, name }} />
          <small>{kind}</small>
        </>
      );
    },
  },
  {
    title: 'Event',
    cell: ({ type, reason = '', message }) => (
      <State tone={type === 'Warning' ? 'waiting' : 'done'} word={reason} why={message} />
    ),
  },
  { title: 'Times', isDetail: true, cell: ({ series, count }) => series?.count ?? count ?? 1 },
  { title: 'Last', cell: (event) => <Age since={timeOf(event)} /> },
];

const searchableText = ({ involvedObject, type, reason, message }: Event): string =>
  [involvedObject?.kind, involvedObject?.name, type, reason, message].join(' ');

/**
 * Returns an Event's resourceVersion as a number. Events are sorted by it, because their timestamps have a resolution
 * of only one second.
 */
const revisionOf = ({ metadata }: Event): number => Number(metadata.resourceVersion);

/**
 * Returns false for an Event of an earlier object with the same name. A kubelet gives the name of its Node as the uid,
 * and a uid of its own to a static pod.
 */
function isAbout({ metadata }: KubeObject, { involvedObject }: Event): boolean {
  const uids = [undefined, '', metadata.uid, metadata.name, metadata.annotations?.['kubernetes.io/config.mirror']];
  return uids.includes(involvedObject?.uid);
}

/** Lists Events, newest first. For the Events of one `object`, the Object column is omitted. */
export function EventsPage({ namespace, object }: Scope & { readonly object?: KubeObject }): VNode {
  const fields = object ? { 'involvedObject.kind': object.kind, 'involvedObject.name': object.metadata.name } : {};
  const reading = useObjects('Event', { namespace, fields });
  const events = (reading.value ?? [])
    .filter((event) => !object || isAbout(object, event))
    .sort((one, other) => revisionOf(other) - revisionOf(one));
  return (
    <List
      title="Events"
      objects={events}
      columns={object ? columns.slice(1) : columns}
      readings={[reading]}
      textOf={searchableText}
      empty="No recent events."
    />
  );
}
