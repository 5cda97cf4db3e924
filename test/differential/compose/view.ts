/** Reduces what was observed after a step to the fields that Docker and Flotilla must agree on. */
import type { Observation } from '../accepted.ts';
import { type History, describeStep } from './history.ts';

export interface Snapshot {
  readonly status: number;
  /** The command's messages, which are shown with a difference but not compared. */
  readonly messages: string;
  readonly ps: string;
  readonly logs: string;
  /** The answers of the project's host ports. A closed port has an empty answer. */
  readonly ports: readonly string[];
  /** The reports of actor.c from all starts since the previous snapshot. */
  readonly starts: readonly string[];
  readonly running: readonly string[];
}

/** A snapshot for each step. It is null after an edit or a moved tag, whose effects the next snapshot shows. */
export type Trace = readonly (Snapshot | null)[];

export interface Difference extends Observation {
  readonly path: string;
  readonly step: number;
}

type Field = readonly [path: string, value: string];

const splitLines = (text: string): readonly string[] => text.split('\n').filter(Boolean);

function listPsFields(line: string): readonly Field[] {
  const row = JSON.parse(line) as { Name: string; Service: string; State: string; Status: string; ExitCode?: number };
  const path = `ps[${row.Service}]`;
  return [
    [`${path}.state`, row.State + (/ \(.*health.*\)/.exec(row.Status)?.[0] ?? '')],
    [`${path}.name`, /^history\d+-(\w+-\d+)$/.exec(row.Name)?.[1] ?? 'other'],
    ...(row.State === 'exited' ? [[`${path}.exitCode`, `${row.ExitCode ?? 'unknown'}`] as const] : []),
  ];
}

function listLogFields(logs: string): readonly Field[] {
  const byReplica = new Map<string, readonly string[]>();
  for (const line of splitLines(logs)) {
    const [replica = '', text = ''] = line.split(/ +\| /);
    byReplica.set(replica, [...(byReplica.get(replica) ?? []), text]);
  }
  return [...byReplica].map(([replica, lines]) => [`logs[${replica}]`, lines.join(' ')]);
}

function listReportFields(section: 'starts' | 'running', report: string): readonly Field[] {
  const all = Object.fromEntries(splitLines(report).map((line) => line.split('=') as [string, string]));
  const { SERVICE: service, HOSTNAME: variable, hostname, firstHostname, ...others } = all;
  // Replicas that start in the same step write to a shared volume in any order.
  const sortMarks = (marks = ''): string =>
    marks
      .split(' ')
      .filter((mark) => section === 'running' || !mark.endsWith(`@${all['started']}`))
      .sort()
      .join(' ');
  const fields = {
    ...others,
    named: sortMarks(all['named']),
    bind: sortMarks(all['bind']),
    hostname: `${hostname?.startsWith('fixed') ? hostname : 'generated'}${hostname === firstHostname ? '' : ' anew'}`,
    HOSTNAME: variable === hostname ? 'the hostname' : `${variable}`,
  };
  return Object.entries(fields).map(([key, value]) => [`${section}[${service}].${key}`, value.trim()]);
}

/** The values of a service's replicas are sorted and joined, because a container does not know its number. */
function toView(snapshot: Snapshot): ReadonlyMap<string, string> {
  const fields: readonly Field[] = [
    ['status', `${snapshot.status}`],
    ...snapshot.starts.flatMap((report) => listReportFields('starts', report)),
    ...snapshot.running.flatMap((report) => listReportFields('running', report)),
    ...splitLines(snapshot.ps).flatMap(listPsFields),
    ...listLogFields(snapshot.logs),
    ...snapshot.ports.map((answer, index): Field => [`ports[${index}]`, answer.trim() || 'closed']),
  ];
  const valuesAt = (path: string): string[] => fields.filter(([other]) => other === path).map(([, value]) => value);
  return new Map(fields.map(([path]) => [path, JSON.stringify(valuesAt(path).sort().join(', '))]));
}

/** Returns true if a service has another state or volume than on Docker, after which later steps can't be compared. */
export const isFork = ({ path }: Difference): boolean => /\.(state|anonymous)$/.test(path);

/**
 * Returns true if Docker could not start a stopped container, because `down SERVICE` has deleted the project's network.
 * That is a fault of Docker, so it is no oracle for this step and the later ones.
 */
export const hasLostNetwork = (snapshot: Snapshot | null | undefined): boolean =>
  /network [\da-f]{64} not found/.test(snapshot?.messages ?? '');

/** Returns true if a difference in the field `path` follows from one in the field `cause`. */
function causes(cause: string, path: string): boolean {
  // Only `db` publishes ports.
  const serviceOf = (field: string) => (field.startsWith('ports') ? 'db' : /\[([a-z]+)/.exec(field)?.[1]);
  if (cause.endsWith('.state')) return serviceOf(cause) === serviceOf(path) || path.endsWith('.reaches');
  if (path.endsWith('.anonymous') && cause === path.replace('running', 'starts')) return true;
  return cause === path.replace(/\.\w+$/, '.started');
}

/** Returns the fields on which all runs on Docker agree after a step, and Flotilla differs. */
export function compareStep(
  { steps }: History,
  docker: readonly Trace[],
  { snapshot, step }: { readonly snapshot: Snapshot | null; readonly step: number },
): readonly Difference[] {
  const [first, ...others] = docker.flatMap((trace) => trace[step] ?? []).map(toView);
  if (!first || !snapshot) return [];
  const flotilla = toView(snapshot);
  const paths = [...new Set([...first.keys(), ...flotilla.keys()])].filter(
    (path) => first.get(path) !== flotilla.get(path) && others.every((other) => other.get(path) === first.get(path)),
  );
  const command = steps.map(describeStep)[step] ?? '';
  return paths
    .filter((path) => !paths.some((other) => other !== path && causes(other, path)))
    .map((path) => ({
      kind: 'Compose',
      path,
      step,
      on: snapshot.status === 0 ? command : `${command}, which fails`,
      difference: `${path}: Docker ${first.get(path) ?? 'absent'}, Flotilla ${flotilla.get(path) ?? 'absent'}`,
    }));
}

/**
 * Returns false for a success where Docker fails, and for a difference in lasting files, unless only Docker has lost
 * them. No pattern can accept these.
 */
export function isAcceptable({ difference }: Observation): boolean {
  if (/^starts\S+\.anonymous: Docker "image(, image)*", Flotilla "image/.test(difference)) return true;
  return !/^status: .* Flotilla "0"$|^\S+\.(layer|anonymous|named|bind):/.test(difference);
}

export const acceptedHeading = 'Accepted differences from Docker Compose';
