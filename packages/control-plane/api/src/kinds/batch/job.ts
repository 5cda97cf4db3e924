/** Defines the Job kind, which runs pods to completion. */
import { ageColumn, nameColumn, textColumn } from '../../columns.ts';
import { askedPropagation } from '../../write/deletion.ts';
import { defineKind } from '../../registration/define-kind.ts';
import { humanDuration } from '../../units/duration.ts';
import type { Job } from '../../object.ts';
import { whenFieldChanged } from '../../object-rules.ts';
import { templateColumns } from '../../pod/pod-columns.ts';
import { withTemplateLabels } from '../../pod/pod-defaults.ts';
import { loadModel } from '../../schema/model-of.ts';
import { dnsSubdomainProblems } from '../../validation/names.ts';
import { defaultJobSpec, withSelector } from './job-defaults.ts';
import { hasJobCondition, validateJobStatus } from './job-status.ts';
import { validateJob, validateJobUpdate } from './job-validation.ts';
import { workloadWarnings } from '../../pod/warnings.ts';

/** The Job conditions that the Status column of `kubectl get jobs` can show, in order of precedence. */
const statuses = ['Complete', 'Failed', 'Suspended', 'FailureTarget', 'SuccessCriteriaMet'] as const;

function statusText(job: Job): string {
  const found = statuses.find((type) => hasJobCondition(job, type));
  if (found === 'Complete' || found === 'Failed') return found;
  if (job.metadata.deletionTimestamp !== undefined) return 'Terminating';
  return found ?? 'Running';
}

function completionsText({ spec, status }: Job): string {
  const succeeded = status?.succeeded ?? 0;
  if (spec.completions !== undefined) return `${succeeded}/${spec.completions}`;
  const { parallelism = 0 } = spec;
  return parallelism > 1 ? `${succeeded}/1 of ${parallelism}` : `${succeeded}/1`;
}

function durationText({ status }: Job, nowMs: number): string {
  if (status?.startTime === undefined) return '';
  const endMs = status.completionTime === undefined ? nowMs : Date.parse(status.completionTime);
  return humanDuration(endMs - Date.parse(status.startTime));
}

const orphanWarning =
  'child pods are preserved by default when jobs are deleted; set propagationPolicy=Background to remove them or set propagationPolicy=Orphan to suppress this warning';

export const jobs = defineKind<Job>({
  group: 'batch',
  version: 'v1',
  kind: 'Job',
  plural: 'jobs',
  categories: ['all'],
  namespaced: true,
  model: loadModel('batch/v1', 'Job'),
  nameRule: dnsSubdomainProblems,
  fieldSelectors: { 'status.successful': ({ status }) => String(status?.succeeded ?? 0) },
  columns: [
    nameColumn,
    textColumn(
      { name: 'Status', description: 'The state of the Job, such as Running, Complete or Failed.' },
      statusText,
    ),
    textColumn(
      { name: 'Completions', description: 'The number of succeeded pods, out of the desired number.' },
      completionsText,
    ),
    textColumn(
      { name: 'Duration', description: 'How long the Job has been running, or how long it took to complete.' },
      (job, { nowMs }) => durationText(job, nowMs),
    ),
    ageColumn,
    ...templateColumns<Job & { readonly spec: { readonly selector: NonNullable<Job['spec']['selector']> } }>(),
  ],
  defaults: (object) => ({ ...object, spec: defaultJobSpec(object.spec) }),
  statusDefaults: withTemplateLabels,
  validate: validateJob,
  validateUpdate: validateJobUpdate,
  validateStatusUpdate: validateJobStatus,
  warnings: workloadWarnings('spec.template', ({ spec }) => spec.template, { namesPods: true }),
  raisesGeneration: whenFieldChanged('spec'),
  strategy: {
    dependents: 'orphaned',
    deleteWarnings: (options) => (askedPropagation(options) === undefined ? [orphanWarning] : []),
    prepareForCreate: withSelector,
  },
});
