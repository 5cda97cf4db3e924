/** Defines the CronJob kind, which creates Jobs on a schedule. */
import { age } from '../../units/duration.ts';
import { ageColumn, integerColumn, joinOrNone, nameColumn, none, textColumn, wideOnlyColumn } from '../../columns.ts';
import { defineKind } from '../../registration/define-kind.ts';
import { type FieldError, invalidField, requiredField, notSupported } from '../../field-error.ts';
import type { CronJob } from '../../object.ts';
import { whenFieldChanged } from '../../object-rules.ts';
import { selectorText } from '../../pod/pod-columns.ts';
import { defaultPodTemplate, withDefaults } from '../../pod/pod-defaults.ts';
import { loadModel } from '../../schema/model-of.ts';
import { nonNegative, requireOneOf } from '../../validation/checks.ts';
import { dnsSubdomainProblems } from '../../validation/names.ts';
import { validateJobSpec } from './job-validation.ts';
import { parseSchedule } from './schedule.ts';
import { workloadWarnings } from '../../pod/warnings.ts';

function scheduleErrors(schedule: string): readonly FieldError[] {
  const field = 'spec.schedule';
  if (schedule === '') return [requiredField(field)];
  if (schedule.includes('TZ')) {
    return [invalidField(field, schedule, 'cannot use TZ or CRON_TZ in schedule, use timeZone field instead')];
  }
  const parsed = parseSchedule(schedule);
  return 'problem' in parsed ? [invalidField(field, schedule, parsed.problem)] : [];
}

/**
 * Returns true if the name is an IANA time zone that Go would accept. Extra checks are needed because Intl, unlike Go,
 * ignores case and accepts offsets such as `+01:00`.
 */
function isTimeZone(name: string): boolean {
  try {
    const { timeZone } = new Intl.DateTimeFormat('en', { timeZone: name }).resolvedOptions();
    const isAlias = timeZone.toLowerCase() !== name.toLowerCase();
    return !/(?:^|\/)[^A-Z]/u.test(name) && (isAlias || timeZone === name);
  } catch {
    // Intl throws if the time zone is unknown.
    return false;
  }
}

function timeZoneErrors(name: string | undefined): readonly FieldError[] {
  const field = 'spec.timeZone';
  if (name === undefined) return [];
  if (name === '') return [invalidField(field, name, 'timeZone must be nil or non-empty string')];
  if (name.toLowerCase() === 'local') {
    const detail = 'timeZone must be an explicit time zone as defined in https://www.iana.org/time-zones';
    return [invalidField(field, name, detail)];
  }
  return isTimeZone(name) ? [] : [invalidField(field, name, `unknown time zone ${name}`)];
}

/**
 * The maximum length of a CronJob's name. The names of its Jobs are eleven characters longer, and must fit into a label
 * value.
 */
const nameMaxLength = 52;

/**
 * Validates a CronJob's spec. An update that leaves the schedule or time zone unchanged does not validate that field
 * again, because an older Kubernetes version may have accepted a value that is now invalid.
 */
function validateCronJob({ spec }: CronJob, old?: CronJob): readonly FieldError[] {
  const { selector, manualSelector } = spec.jobTemplate.spec;
  const path = 'spec.jobTemplate.spec';
  return [
    ...(spec.schedule === old?.spec.schedule ? [] : scheduleErrors(spec.schedule)),
    ...nonNegative('spec.startingDeadlineSeconds', spec.startingDeadlineSeconds),
    ...(spec.timeZone === old?.spec.timeZone ? [] : timeZoneErrors(spec.timeZone)),
    ...requireOneOf('spec.concurrencyPolicy', spec.concurrencyPolicy, ['Allow', 'Forbid', 'Replace']),
    ...validateJobSpec(spec.jobTemplate.spec, path),
    ...(selector ? [invalidField(`${path}.selector`, selector, '`selector` will be auto-generated')] : []),
    ...(manualSelector === true ? [notSupported(`${path}.manualSelector`, true, ['nil', 'false'])] : []),
    ...nonNegative('spec.successfulJobsHistoryLimit', spec.successfulJobsHistoryLimit),
    ...nonNegative('spec.failedJobsHistoryLimit', spec.failedJobsHistoryLimit),
  ];
}

function nameErrors({ metadata: { name } }: CronJob): readonly FieldError[] {
  return name.length > nameMaxLength ? [invalidField('metadata.name', name, 'must be no more than 52 characters')] : [];
}

/**
 * Applies the defaults of a CronJob. Within `jobTemplate`, only the pod template is defaulted, and not the fields of
 * the Job's own spec.
 */
function defaultCronJob(object: CronJob): CronJob {
  const counts = { successfulJobsHistoryLimit: 3, failedJobsHistoryLimit: 1 };
  const spec = withDefaults({ concurrencyPolicy: 'Allow', suspend: false, ...counts }, object.spec);
  const { jobTemplate } = spec;
  const template = defaultPodTemplate(jobTemplate.spec.template);
  return { ...object, spec: { ...spec, jobTemplate: { ...jobTemplate, spec: { ...jobTemplate.spec, template } } } };
}

export const cronJobs = defineKind<CronJob>({
  group: 'batch',
  version: 'v1',
  kind: 'CronJob',
  plural: 'cronjobs',
  shortNames: ['cj'],
  categories: ['all'],
  namespaced: true,
  model: loadModel('batch/v1', 'CronJob'),
  nameRule: dnsSubdomainProblems,
  statusMetadata: { takesPlainFinalizers: true },
  checksNameOnCreateOnly: true,
  columns: [
    nameColumn,
    textColumn({ name: 'Schedule', description: 'The schedule, in cron format.' }, ({ spec }) => spec.schedule),
    textColumn(
      { name: 'Timezone', description: 'The time zone of the schedule.' },
      ({ spec }) => spec.timeZone ?? none,
    ),
    textColumn({ name: 'Suspend', description: 'Whether the creation of new Jobs is suspended.' }, ({ spec }) =>
      spec.suspend === true ? 'True' : 'False',
    ),
    integerColumn(
      { name: 'Active', description: 'The number of running Jobs.' },
      ({ status }) => status?.active?.length ?? 0,
    ),
    textColumn(
      { name: 'Last Schedule', description: 'The time since a Job was last scheduled.' },
      ({ status }, { nowMs }) => (status?.lastScheduleTime === undefined ? none : age(status.lastScheduleTime, nowMs)),
    ),
    ageColumn,
    wideOnlyColumn(
      textColumn({ name: 'Containers', description: 'The names of the containers in the pod template.' }, ({ spec }) =>
        joinOrNone(spec.jobTemplate.spec.template.spec.containers.map(({ name }) => name)),
      ),
    ),
    wideOnlyColumn(
      textColumn({ name: 'Images', description: 'The images of the containers in the pod template.' }, ({ spec }) =>
        joinOrNone(spec.jobTemplate.spec.template.spec.containers.map(({ image = '' }) => image)),
      ),
    ),
    wideOnlyColumn(
      textColumn({ name: 'Selector', description: 'The label selector in the Job template.' }, ({ spec }) =>
        selectorText(spec.jobTemplate.spec.selector),
      ),
    ),
  ],
  defaults: defaultCronJob,
  validate: (object) => [...validateCronJob(object), ...nameErrors(object)],
  validateUpdate: validateCronJob,
  warnings: workloadWarnings('spec.jobTemplate.spec.template', ({ spec }) => spec.jobTemplate.spec?.template, {
    namesPods: true,
  }),
  raisesGeneration: whenFieldChanged('spec'),
  strategy: {},
});
