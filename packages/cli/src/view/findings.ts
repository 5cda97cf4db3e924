/** Formats the findings of `flotilla status` as text: each problem's cause, with its remedy on the next line. */
import { type Finding, type StatusReport, describeCoverage, isWorkloadFinding } from '@flotilla/api/findings';
import { blankControlCharacters, jsonText } from '@flotilla/base';

export interface ShownStatus extends StatusReport {
  /** The findings and the tables as human-readable text. */
  readonly text: string;
  /** The data of the tables, which `-o json` prints. */
  readonly details: object;
}

/**
 * Formats the faults of the cluster, and then the failing workloads. `!` marks a problem, and `?` marks a check that
 * could not be run.
 */
export function renderFindings(findings: readonly Finding[]): string {
  if (findings.length === 0) return 'All is well.';
  const ofCluster = findings.filter((one) => !isWorkloadFinding(one)).map(renderFinding);
  const ofWorkloads = findings.filter(isWorkloadFinding).map(renderFinding);
  if (ofWorkloads.length === 0) return ofCluster.join('\n');
  const heading =
    ofCluster.length === 0 ? 'The cluster has no fault, but workloads are failing:' : '\nWorkloads are failing too:';
  return [...ofCluster, heading, ...ofWorkloads].join('\n');
}

function renderFinding({ code, cause, remedy }: Finding): string {
  return `${code === 'not-checked' ? '?' : '!'} ${blankControlCharacters(cause)}\n  To do: ${blankControlCharacters(remedy)}`;
}

/** Returns the whole output of `flotilla status`, whose last line says what was checked. */
export function renderStatus(status: ShownStatus, format: 'text' | 'json'): string {
  const { text, details, checked = [], skipped = [], notes = [] } = status;
  const lastLines = [...notes.map((note) => `Note: ${note}.`), describeCoverage(status)];
  if (format === 'text') return `${text.trimEnd()}\n\n${lastLines.map(blankControlCharacters).join('\n')}`;
  const findings = status.findings.map((one) => ({ ...one, scope: isWorkloadFinding(one) ? 'workload' : 'cluster' }));
  return jsonText({ healthy: findings.length === 0, findings, notes, checked, skipped, ...details }, 2);
}
