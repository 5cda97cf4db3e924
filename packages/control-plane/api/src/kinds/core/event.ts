/** Defines the Event kind, which records something that happened to an object. Events expire after an hour. */
import type { Event } from '../../object.ts';
import { loadModel } from '../../schema/model-of.ts';
import { integerColumn, nameColumn, textColumn, wideOnlyColumn } from '../../columns.ts';
import { age } from '../../units/duration.ts';
import { invalidField, type FieldError } from '../../field-error.ts';
import type { Column } from '../../kind.ts';
import { defineKind } from '../../registration/define-kind.ts';
import { fromEventsV1, toEventsV1, validateEventsV1 } from './event-versions.ts';
import { notEmpty } from '../../validation/checks.ts';
import { invalidAll } from '../../validation/metadata.ts';
import { pathSegmentProblems, qualifiedNameProblems } from '../../validation/names.ts';

/** How long events are kept. */
const ttlSeconds = 3600;

function firstSeen({ firstTimestamp, eventTime }: Event): string | undefined {
  return firstTimestamp ?? eventTime;
}

function lastSeen(object: Event): string | undefined {
  return object.series?.lastObservedTime ?? object.lastTimestamp ?? firstSeen(object);
}

function countOf({ series, count }: Event): number {
  return series?.count ?? (count || 1);
}

function objectText({ involvedObject: { kind = '', name = '' } }: Event): string {
  return name === '' ? kind.toLowerCase() : `${kind.toLowerCase()}/${name}`;
}

function sourceText({ source, reportingComponent, reportingInstance }: Event): string {
  const component = source?.component || reportingComponent;
  const host = source?.host || reportingInstance;
  return host === '' ? component : `${component}, ${host}`;
}

const columns: readonly Column<Event>[] = [
  textColumn({ name: 'Last Seen', description: 'The time since the event last occurred.' }, (object, { nowMs }) =>
    age(lastSeen(object), nowMs),
  ),
  textColumn({ name: 'Type', description: 'Normal or Warning.' }, ({ type = '' }) => type),
  textColumn(
    { name: 'Reason', description: 'A short, machine-readable reason for the event.' },
    ({ reason = '' }) => reason,
  ),
  textColumn({ name: 'Object', description: 'The object that the event is about.' }, objectText),
  wideOnlyColumn(
    textColumn(
      { name: 'Subobject', description: 'The part of the object that the event is about, such as a container.' },
      ({ involvedObject }) => involvedObject.fieldPath ?? '',
    ),
  ),
  wideOnlyColumn(
    textColumn({ name: 'Source', description: 'The component and the host that reported the event.' }, sourceText),
  ),
  textColumn({ name: 'Message', description: 'A human-readable description of the event.' }, ({ message = '' }) =>
    message.trim(),
  ),
  wideOnlyColumn(
    textColumn({ name: 'First Seen', description: 'The time since the event first occurred.' }, (object, { nowMs }) =>
      age(firstSeen(object), nowMs),
    ),
  ),
  wideOnlyColumn(
    integerColumn({ name: 'Count', description: 'The number of times that the event has occurred.' }, countOf),
  ),
  wideOnlyColumn(nameColumn),
];

const maxLengths = { reportingInstance: 128, action: 128, reason: 128, message: 1024 } as const;

/** Validates the fields that a new-style Event requires. An Event is new-style if it has an `eventTime`. */
function newFormErrors(event: Event): readonly FieldError[] {
  const { reportingComponent: reporter } = event;
  return [
    ...notEmpty('reportingComponent', reporter),
    ...invalidAll('reportingComponent', reporter, qualifiedNameProblems(reporter)),
    ...(['reportingInstance', 'action', 'reason', 'message'] as const).flatMap((name) => {
      const { [name]: value = '' } = event;
      const max = maxLengths[name];
      return [
        ...(name === 'message' ? [] : notEmpty(name, value)),
        ...(value.length > max ? [invalidField(name, '', `can have at most ${max} characters`)] : []),
      ];
    }),
  ];
}

/**
 * Validates an Event. In general, an Event must be in the namespace of its involved object, or in `default` if that
 * object is cluster-scoped. The rule is looser for Events with an `eventTime`.
 */
function validateEvent(event: Event): readonly FieldError[] {
  const { metadata, involvedObject, eventTime } = event;
  const { namespace = '' } = involvedObject;
  const isNew = eventTime !== undefined;
  const { namespace: own = '' } = metadata;
  const fits = namespace === '' ? own === 'default' || (isNew && own === 'kube-system') : isNew || namespace === own;
  return [
    ...(fits ? [] : [invalidField('involvedObject.namespace', namespace, 'does not match event.namespace')]),
    ...(isNew ? newFormErrors(event) : []),
  ];
}

export const events = defineKind<Event>({
  group: '',
  version: 'v1',
  kind: 'Event',
  plural: 'events',
  shortNames: ['ev'],
  namespaced: true,
  model: loadModel('core/v1', 'Event'),
  otherVersions: [
    {
      group: 'events.k8s.io',
      version: 'v1',
      model: loadModel('events/v1', 'Event'),
      fieldLabels: {
        'metadata.name': 'metadata.name',
        'metadata.namespace': 'metadata.namespace',
        'regarding.kind': 'involvedObject.kind',
        'regarding.namespace': 'involvedObject.namespace',
        'regarding.name': 'involvedObject.name',
        'regarding.uid': 'involvedObject.uid',
        'regarding.apiVersion': 'involvedObject.apiVersion',
        'regarding.resourceVersion': 'involvedObject.resourceVersion',
        'regarding.fieldPath': 'involvedObject.fieldPath',
        reason: 'reason',
        reportingController: 'reportingComponent',
        type: 'type',
      },
      toStored: fromEventsV1,
      fromStored: toEventsV1,
      validateVersion: validateEventsV1,
    },
  ],
  // An Event's name need not be a DNS name, because recorders derive it from the name of the involved object, which may
  // be a role such as `system:node`.
  nameRule: pathSegmentProblems,
  takesPlainFinalizers: true,
  fieldSelectors: {
    'involvedObject.kind': ({ involvedObject }) => involvedObject.kind ?? '',
    'involvedObject.namespace': ({ involvedObject }) => involvedObject.namespace ?? '',
    'involvedObject.name': ({ involvedObject }) => involvedObject.name ?? '',
    'involvedObject.uid': ({ involvedObject }) => involvedObject.uid ?? '',
    'involvedObject.apiVersion': ({ involvedObject }) => involvedObject.apiVersion ?? '',
    'involvedObject.resourceVersion': ({ involvedObject }) => involvedObject.resourceVersion ?? '',
    'involvedObject.fieldPath': ({ involvedObject }) => involvedObject.fieldPath ?? '',
    reason: ({ reason = '' }) => reason,
    reportingComponent: ({ reportingComponent }) => reportingComponent,
    source: ({ source, reportingComponent }) => source?.component || reportingComponent,
    type: ({ type = '' }) => type,
  },
  columns,
  validate: validateEvent,
  strategy: { dependents: 'none', allowCreateOnUpdate: true, ttlSeconds },
});
