/** CronJobs: jobs that run on a schedule. */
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

/** Unlike Go, Intl ignores case and takes offsets such as `+01:00`. */
function isTimeZone(name: string): boolean {
  try {
    const { timeZone } = new Intl.DateTimeFormat('en', { timeZone: name }).resolvedOptions();
    const isAlias = timeZone.toLowerCase() !== name.toLowerCase();
    return !/(?:^|\/)[^A-Z]/u.test(name) && (isAlias || timeZone === name);
  } catch {
    // Intl throws for a name that it does not know.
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

/** A job's name is eleven characters longer than this name, and must fit into a label. */
const nameMaxLength = 52;

/** A schedule or time zone that does not change may be one that an older Kubernetes has accepted. */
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

/** A job template gets only the defaults of its pods, not those of a job. */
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
    textColumn({ name: 'Schedule', description: 'When it runs.' }, ({ spec }) => spec.schedule),
    textColumn(
      { name: 'Timezone', description: 'In which time zone that is meant.' },
      ({ spec }) => spec.timeZone ?? none,
    ),
    textColumn({ name: 'Suspend', description: 'Whether it waits.' }, ({ spec }) =>
      spec.suspend === true ? 'True' : 'False',
    ),
    integerColumn({ name: 'Active', description: 'Jobs that run now.' }, ({ status }) => status?.active?.length ?? 0),
    textColumn({ name: 'Last Schedule', description: 'Time since it last ran.' }, ({ status }, { nowMs }) =>
      status?.lastScheduleTime === undefined ? none : age(status.lastScheduleTime, nowMs),
    ),
    ageColumn,
    wideOnlyColumn(
      textColumn({ name: 'Containers', description: 'Names of the containers of the template.' }, ({ spec }) =>
        joinOrNone(spec.jobTemplate.spec.template.spec.containers.map(({ name }) => name)),
      ),
    ),
    wideOnlyColumn(
      textColumn({ name: 'Images', description: 'Images of the containers of the template.' }, ({ spec }) =>
        joinOrNone(spec.jobTemplate.spec.template.spec.containers.map(({ image = '' }) => image)),
      ),
    ),
    wideOnlyColumn(
      textColumn({ name: 'Selector', description: 'Which pods count as its own.' }, ({ spec }) =>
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
});
