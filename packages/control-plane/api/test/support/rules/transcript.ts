/**
 * Parses, formats and runs transcripts. A transcript is a list of writes, each followed by the answer that Kubernetes
 * 1.37 gives: either the errors, or the fields that the server sets, one per line. `record.ts` records
 * the answers from Kubernetes' own strategies. Each file covers one group of kinds, one kind after another:
 *
 *     create {"kind":"ReplicaSet",…}     creates an object
 *       spec.replicas = 1
 *     with {"spec":{"replicas":-1}}      repeats the create with this merge patch; only new answer lines are listed
 *       spec.replicas: Invalid value: -1: must be greater than or equal to 0
 *     update {…}                         updates the created object with this merge patch
 *     status {…}                         updates the status; likewise `approval`, `ephemeralcontainers` and `resize`
 *     given {…}                          patches the created object without validation, as the base for later steps
 *     get {…}                            lists the table columns of the created object with this patch applied
 *
 * Long values can be abbreviated. `{a×300}` in a string means `a` repeated 300 times. `[ITEM,"×33"]` is a list of 33
 * items, and `{"KEY×33":VALUE}` is a map of 33 entries. A `#` in the item or key is replaced with the index of the
 * copy.
 *
 * Where Flotilla differs from Kubernetes on purpose, a line `ours: WHY` introduces Flotilla's expected answer.
 */
import { applyMergePatch } from '@flotilla/api';
import { expanded, shortened } from './repetition.ts';

export type Json = Readonly<Record<string, unknown>>;
type Subresource = 'status' | 'approval' | 'ephemeralcontainers' | 'resize';
export type Verb = 'create' | 'with' | 'update' | 'given' | 'get' | Subresource;

export interface Step {
  /** The comment lines and empty lines that precede the step. */
  readonly preface: readonly string[];
  readonly verb: Verb;
  readonly body: Json;
  readonly answer: readonly string[];
  readonly own?: { readonly why: string; readonly answer: readonly string[] };
}

export type Answer =
  | { readonly object: Json }
  | { readonly problems: readonly string[] }
  | { readonly cells: readonly string[] };

/** An implementation that transcript steps are run against: either this package or Kubernetes. */
export interface Answerer {
  create(object: Json): Answer | Promise<Answer>;
  update(object: Json, old: Json, subresource: '' | Subresource): Answer | Promise<Answer>;
  get(object: Json): Answer | Promise<Answer>;
}

const stepLine = /^(create|with|update|given|get|status|approval|ephemeralcontainers|resize) (\{.*\})$/u;

export function parseTranscript(text: string): readonly Step[] {
  const steps: Step[] = [];
  let preface: string[] = [];
  for (const line of text.trimEnd().split('\n')) {
    const last = steps.at(-1);
    const [, verb, body] = stepLine.exec(line) ?? [];
    const [, why] = /^ours: (.*)$/u.exec(line) ?? [];
    if (verb !== undefined && body !== undefined) {
      steps.push({ preface, verb: verb as Verb, body: JSON.parse(body) as Json, answer: [] });
      preface = [];
    } else if (last && why !== undefined) {
      steps[steps.length - 1] = { ...last, own: { why, answer: [] } };
    } else if (last && line.startsWith('  ')) {
      const said = line.slice(2);
      const { own } = last;
      steps[steps.length - 1] = own
        ? { ...last, own: { ...own, answer: [...own.answer, said] } }
        : { ...last, answer: [...last.answer, said] };
    } else if (line === '' || line.startsWith('#')) {
      preface.push(line);
    } else {
      throw new Error(`not a line of a transcript: ${line}`);
    }
  }
  return steps;
}

export function formatTranscript(steps: readonly Step[]): string {
  const indented = (lines: readonly string[]): readonly string[] => lines.map((line) => `  ${line}`);
  const lines = steps.flatMap(({ preface, verb, body, answer, own }) => [
    ...preface,
    `${verb} ${JSON.stringify(body)}`,
    ...indented(answer),
    ...(own ? [`ours: ${own.why}`, ...indented(own.answer)] : []),
  ]);
  return `${lines.join('\n')}\n`;
}

/**
 * Fields that are left out of answers, because they vary between servers and runs and are irrelevant to the rules under
 * test.
 */
const incidental =
  /^metadata\.(?:uid|creationTimestamp|resourceVersion|managedFields|namespace)\b|(?:creationTimestamp|TransitionTime|lastUpdateTime)$/u;

/**
 * Flattens a value into `[path, JSON]` pairs, such as `spec.containers[0].image` and `"node"`. There is one pair for
 * each scalar, empty object and empty list.
 */
function leavesOf(value: unknown, path = ''): readonly (readonly [path: string, value: string])[] {
  if (value === undefined || value === null) return [];
  if (typeof value !== 'object') return [[path, JSON.stringify(value)]];
  const children = Array.isArray(value)
    ? value.map((item, index) => [`${path}[${index}]`, item] as const)
    : Object.entries(value).map(([key, item]) => [path === '' ? key : `${path}.${key}`, item] as const);
  return children.length === 0 ? [[path, JSON.stringify(value)]] : children.flatMap(([at, item]) => leavesOf(item, at));
}

/** Zero values are ignored in comparisons, because Go either writes or omits them depending on the field's type. */
const nothing = new Set(['""', '0', 'false', '{}', '[]']);

function differences(sent: Json, made: Json): readonly string[] {
  const before = new Map(leavesOf(sent));
  const after = new Map(leavesOf(made));
  const added = [...after].filter(([path, value]) => before.get(path) !== value && !nothing.has(value));
  const removed = [...before].filter(([path, value]) => !after.has(path) && !nothing.has(value));
  return [...added.map(([path, value]) => `${path} = ${value}`), ...removed.map(([path]) => `${path} is gone`)]
    .filter((line) => !incidental.test(line.split(' ')[0] ?? ''))
    .toSorted();
}

function linesOf(sent: Json, answer: Answer): readonly string[] {
  if ('cells' in answer) return answer.cells;
  if ('object' in answer) return differences(sent, answer.object);
  // Only the first line of each error is kept, because further lines are a diff in Go's notation.
  return [...new Set(answer.problems.map((problem) => problem.split('\n')[0] ?? ''))].toSorted();
}

/**
 * Runs all steps against one implementation (this package or Kubernetes), and returns the response lines of each step.
 * An update starts from the object that the same implementation created.
 */
export async function answersTo(steps: readonly Step[], answerer: Answerer): Promise<readonly (readonly string[])[]> {
  const answers: (readonly string[])[] = [];
  let sent: Json = {};
  let created: Json = {};
  let stored: Json = {};
  let filledIn: readonly string[] = [];
  for (const { verb, body } of steps) {
    const change = expanded(body) as Json;
    if (verb === 'given') {
      stored = applyMergePatch(created, change) as Json;
      answers.push([]);
      continue;
    }
    if (verb === 'create') sent = change;
    const object = applyMergePatch(verb === 'with' || verb === 'create' ? sent : stored, change) as Json;
    const answer = await ask(object, verb, { answerer, stored });
    const lines = linesOf(object, answer).map(shortened);
    if (verb === 'create') {
      created = 'object' in answer ? answer.object : {};
      stored = created;
      filledIn = lines;
    }
    const news = verb === 'with' ? lines.filter((line) => !filledIn.includes(line)) : lines;
    answers.push(news.length === 0 ? ['accepted'] : news);
  }
  return answers;
}

function ask(
  object: Json,
  verb: Exclude<Verb, 'given'>,
  { answerer, stored }: { readonly answerer: Answerer; readonly stored: Json },
): Answer | Promise<Answer> {
  switch (verb) {
    case 'create':
    case 'with':
      return answerer.create(object);
    case 'update':
      return answerer.update(object, stored, '');
    case 'status':
    case 'approval':
    case 'ephemeralcontainers':
    case 'resize':
      return answerer.update(object, stored, verb);
    case 'get':
      return answerer.get(object);
  }
}
