/**
 * Converts Events between the core group and events.k8s.io/v1, which has different names for the same fields. This file
 * also has the stricter validation of events.k8s.io/v1.
 */
import { type FieldError, invalidField, requiredField } from '../../field-error.ts';
import type { Event, KubeObject, eventsV1 } from '../../object.ts';
import { deepEqual } from '../../object-rules.ts';
import { checkEach } from '../../validation/checks.ts';
import { finalizerErrors, checkImmutable, validateName } from '../../validation/metadata.ts';
import { dnsSubdomainProblems } from '../../validation/names.ts';

export function toEventsV1(stored: Event): eventsV1.Event {
  const {
    involvedObject: regarding,
    message: note,
    reportingComponent: reportingController,
    source: deprecatedSource,
    firstTimestamp: deprecatedFirstTimestamp,
    lastTimestamp: deprecatedLastTimestamp,
    count: deprecatedCount,
    series,
    eventTime,
    ...same
  } = stored;
  return {
    ...same,
    ...(eventTime !== undefined && { eventTime }),
    apiVersion: 'events.k8s.io/v1',
    regarding,
    note,
    reportingController,
    deprecatedSource,
    deprecatedFirstTimestamp,
    deprecatedLastTimestamp,
    deprecatedCount,
    ...(series && { series: { ...series, count: series.count ?? 0 } }),
    // The cast is needed because a core Event may lack timestamps that the events.k8s.io type declares as required.
  } as eventsV1.Event;
}

export function fromEventsV1(object: KubeObject): Event {
  const {
    regarding: involvedObject = {},
    note: message,
    reportingController: reportingComponent = '',
    reportingInstance = '',
    deprecatedSource: source,
    deprecatedFirstTimestamp: firstTimestamp,
    deprecatedLastTimestamp: lastTimestamp,
    deprecatedCount: count,
    ...same
  } = object as eventsV1.Event;
  return {
    ...same,
    apiVersion: 'v1',
    involvedObject,
    message,
    reportingComponent,
    reportingInstance,
    source,
    firstTimestamp,
    lastTimestamp,
    count,
  };
}

function seriesErrors({ series }: Event): readonly FieldError[] {
  if (!series) return [];
  return [
    ...((series.count ?? 0) < 2 ? [invalidField('series.count', '', 'should be at least 2')] : []),
    ...(series.lastObservedTime ? [] : [requiredField('series.lastObservedTime')]),
  ];
}

function newEventErrors(event: Event): readonly FieldError[] {
  const { metadata, eventTime, type = '', source = {} } = event;
  const deprecated = [
    ...(['firstTimestamp', 'lastTimestamp', 'count'] as const).filter((field) => event[field]),
    ...(source.component || source.host ? ['source'] : []),
  ];
  return [
    ...validateName(metadata, dnsSubdomainProblems),
    ...seriesErrors(event),
    ...(eventTime ? [] : [requiredField('eventTime')]),
    ...(type === 'Normal' || type === 'Warning' ? [] : [invalidField('type', '', `has invalid value: ${type}`)]),
    ...deprecated.map((field) => invalidField(field, '', 'needs to be unset')),
  ];
}

const fixedFields = [
  'involvedObject',
  'reason',
  'message',
  'firstTimestamp',
  'lastTimestamp',
  'count',
  'type',
  'eventTime',
  'action',
  'related',
  'reportingInstance',
] as const;

/**
 * Validates an Event that is written through events.k8s.io/v1, where an update may change only `series`. Most errors
 * use the field names of the core group.
 */
export function validateEventsV1(event: Event, old: Event | undefined): readonly FieldError[] {
  const finalizers = checkEach(event.metadata.finalizers, 'metadata.finalizers', (name, at) =>
    finalizerErrors(at, name),
  );
  if (!old) return [...finalizers, ...newEventErrors(event)];
  return [
    ...finalizers,
    ...(deepEqual(event.series, old.series) ? [] : seriesErrors(event)),
    ...fixedFields.flatMap((field) => checkImmutable(field, event[field], old[field])),
    ...checkImmutable('source', event.source ?? {}, old.source ?? {}),
    ...checkImmutable('reportingController', event.reportingComponent, old.reportingComponent),
  ];
}
