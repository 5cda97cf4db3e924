/**
 * Parses a Dockerfile into stages of instructions, as BuildKit does. Variables are not expanded here, because their values
 * depend on the base image.
 */
import { OperatingError } from '@flotilla/base';
import { splitWords } from './words.ts';

export interface Instruction {
  /** The instruction's file and line, such as `Dockerfile:12`. */
  readonly location: string;
  /** The instruction's keyword in upper case, such as `RUN`. */
  readonly keyword: string;
  /** The instruction's `--name=value` flags, in order. A flag without a value has the value `'true'`. */
  readonly flags: readonly (readonly [name: string, value: string])[];
  /** The text after the flags. */
  readonly text: string;
  /** The whole instruction on one line, without its here-documents. */
  readonly source: string;
  readonly heredocs: readonly Heredoc[];
  readonly escape: string;
}

export interface Heredoc {
  /** The here-document's opening marker as written in the instruction, such as `<<-"EOF"`. */
  readonly marker: string;
  readonly name: string;
  /** The here-document's body as written, without the terminating line. */
  readonly raw: string;
  /** The here-document's body, without the leading tabs that `<<-` strips. */
  readonly content: string;
  /** Whether variables in the body are expanded. False if the marker's name is quoted. */
  readonly expands: boolean;
}

export interface StageSource {
  readonly from: Instruction;
  readonly base: string;
  /** The stage's name from `FROM … AS NAME`, in lower case. Undefined for an unnamed stage. */
  readonly name: string | undefined;
  readonly instructions: readonly Instruction[];
}

export interface Dockerfile {
  /** The ARG instructions before the first FROM. */
  readonly globals: readonly Instruction[];
  readonly stages: readonly StageSource[];
  readonly warnings: readonly string[];
}

/** Maps each Dockerfile keyword to the flags that it supports. */
const keywords: ReadonlyMap<string, readonly string[]> = new Map([
  ['ADD', ['checksum', 'chmod', 'chown', 'exclude', 'link', 'unpack']],
  ['COPY', ['chmod', 'chown', 'exclude', 'from', 'link', 'parents']],
  ['FROM', ['platform']],
  ['HEALTHCHECK', ['interval', 'retries', 'start-interval', 'start-period', 'timeout']],
  ['RUN', ['mount', 'network']],
  ...'ARG CMD ENTRYPOINT ENV EXPOSE LABEL MAINTAINER ONBUILD SHELL STOPSIGNAL USER VOLUME WORKDIR'
    .split(' ')
    .map((keyword): [string, string[]] => [keyword, []]),
]);

/** Creates a `BUILD_FAILED` error whose message starts with a location in the Dockerfile. */
export function failureAt(location: string, message: string, cause?: unknown): OperatingError {
  return new OperatingError('BUILD_FAILED', `${location}: ${message}`, { cause });
}

/**
 * Parses a Dockerfile into its global ARGs and its stages.
 * @param name the file's name, for error messages
 * @throws OperatingError `BUILD_FAILED` if the Dockerfile is invalid
 */
export function parseDockerfile(text: string, name: string): Dockerfile {
  const globals: Instruction[] = [];
  const stages: (StageSource & { readonly instructions: Instruction[] })[] = [];
  const locate = (line: number): string => `${name}:${line}`;
  const { escape, warnings } = parseDirectives(text, locate);
  for (const instruction of parseInstructions(text, { locate, escape })) {
    const { keyword, location } = instruction;
    const stage = stages.at(-1);
    if (keyword === 'FROM') stages.push({ ...parseFrom(instruction, stages), instructions: [] });
    else if (stage) stage.instructions.push(instruction);
    else if (keyword === 'ARG') globals.push(instruction);
    else throw failureAt(location, `${keyword} comes before the first FROM`);
  }
  if (stages.length === 0) throw failureAt(name, 'there is no FROM instruction');
  return { globals, stages, warnings };
}

function parseFrom(from: Instruction, earlier: readonly StageSource[]): Omit<StageSource, 'instructions'> {
  const [, base, given] = /^(\S+)(?:\s+as\s+([a-z][\w.-]*))?$/i.exec(from.text) ?? [];
  if (base === undefined) throw failureAt(from.location, 'write FROM IMAGE, or FROM IMAGE AS NAME');
  const name = given?.toLowerCase();
  if (name !== undefined && earlier.some((stage) => stage.name === name))
    throw failureAt(from.location, `duplicate stage name "${name}"`);
  return { from, base, name };
}

type Locate = (line: number) => string;

const linesOf = (text: string): readonly string[] => text.split(/\r?\n/);

/**
 * Yields the instructions of a Dockerfile, joining continuation lines and collecting here-documents.
 * @throws OperatingError `BUILD_FAILED` if an instruction is invalid
 */
export function* parseInstructions(
  text: string,
  { locate, escape }: { readonly locate: Locate; readonly escape: string },
): Generator<Instruction> {
  const lines = linesOf(text);
  const binary = lines.findIndex((line) => line.includes('\0'));
  if (binary !== -1) throw failureAt(locate(binary + 1), 'there is a NUL character; a Dockerfile must be UTF-8 text');
  for (let at = 0; at < lines.length;) {
    const location = locate(at + 1);
    let source = '';
    for (let continues = true; continues && at < lines.length;) {
      const line = lines[at++] ?? '';
      const trimmed = line.trimEnd();
      const isBlank = /^\s*(?:#|$)/.test(line);
      continues = isBlank ? source !== '' : trimmed.endsWith(escape) && trimmed.at(-2) !== escape;
      if (!isBlank) source += continues ? trimmed.slice(0, -1) : line;
    }
    if (source.trim() === '') continue;
    const head = parseLine(source.trim(), { location, escape });
    const heredocs = markersOf(head).map(({ stripsTabs, ...marker }) => {
      const strip = (part: string): string => (stripsTabs ? part.replace(/^\t+/gm, '') : part);
      const start = at;
      while (at < lines.length && strip(lines[at] ?? '') !== marker.name) at += 1;
      if (at === lines.length) throw failureAt(location, `no line ends the here-document ${marker.name}`);
      const raw = [...lines.slice(start, at++), ''].join('\n');
      return { ...marker, raw, content: strip(raw) };
    });
    yield { ...head, heredocs };
  }
}

/** Matches the image of Docker's own Dockerfile frontend, on Docker Hub or below any path of a mirror. */
const standardSyntax = /^(?:(?:localhost|[^/.:]*[.:][^/]*)\/(?:.*\/)?)?docker\/dockerfile(?:-upstream)?(?:[:@]|$)/;

function parseDirectives(text: string, locate: Locate): { readonly escape: string; readonly warnings: string[] } {
  let escape = '\\';
  const warnings = [];
  for (const [index, line] of linesOf(text).entries()) {
    const [, name = '', value] = /^#\s*(syntax|escape|check)\s*=\s*(\S.*)$/i.exec(line.trim()) ?? [];
    if (value === undefined) break;
    const isSupported = {
      syntax: standardSyntax.test(value),
      escape: value === '\\' || value === '`',
      check: true,
    }[name.toLowerCase()];
    if (isSupported !== true) throw failureAt(locate(index + 1), `the directive ${name}=${value} is not supported`);
    if (name.toLowerCase() === 'escape') escape = value;
    if (/error\s*=\s*true/i.test(value))
      warnings.push(`${locate(index + 1)}: error=true has no effect, because this builder runs no checks`);
  }
  return { escape, warnings };
}

type Line = Omit<Instruction, 'heredocs'>;

function parseLine(source: string, { location, escape }: Pick<Line, 'location' | 'escape'>): Line {
  const [word = ''] = source.split(/\s/, 1);
  const keyword = word.toUpperCase();
  const known = keywords.get(keyword);
  if (!known) throw failureAt(location, `unknown instruction: ${word}`);
  const flags: [string, string][] = [];
  let text = source.slice(word.length).trimStart();
  while (/^--\w/.test(text)) {
    const [flag = ''] = splitWords(text, escape);
    const [, name = '', value = 'true'] = /^--([^=]*)(?:=(.*))?$/.exec(flag) ?? [];
    if (!known.includes(name)) throw failureAt(location, `${keyword} --${name} is not supported`);
    if (name !== 'mount' && name !== 'exclude' && flags.some(([other]) => other === name))
      throw failureAt(location, `duplicate flag --${name}`);
    flags.push([name, value]);
    text = text.slice(flag.length).trimStart();
  }
  if (text === '') throw failureAt(location, `${keyword} needs an argument`);
  return { location, keyword, flags, text, source, escape };
}

/**
 * Matches here-document markers such as `<<EOF`. It also matches quoted text and shell arithmetic, so that a `<<`
 * inside them is skipped.
 */
const markers = /"(?:\\.|[^"\\])*"|'[^']*'|\\.|\(\([^)]*\)\)|(?<=^|\s)\d*<<(-?)\s*(["']?)([A-Za-z_.][^\s"'<>;|&)]*)\2/g;

function markersOf({ source, text }: Line) {
  if (!/^(?:ONBUILD\s+)?(?:RUN|COPY|ADD)\s/i.test(source) || parseJsonForm(text)) return [];
  return [...text.matchAll(markers)].flatMap(([marker, dash, quote, name]) =>
    name === undefined ? [] : [{ marker, name, stripsTabs: dash === '-', expands: quote === '' }],
  );
}

/**
 * Parses the JSON (exec) form of an instruction's arguments, such as `["a", "b"]`. Returns undefined for any other
 * text, which is the shell form.
 */
export function parseJsonForm(text: string): readonly string[] | undefined {
  if (!text.startsWith('[')) return undefined;
  try {
    const value: unknown = JSON.parse(text);
    return Array.isArray(value) && value.every((word) => typeof word === 'string') ? value : undefined;
  } catch {
    // Text that is not valid JSON is the shell form, because a shell command may also begin with `[`.
    return undefined;
  }
}

/** Returns an instruction's argument text followed by its here-documents, as they appear in the Dockerfile. */
export function withHeredocs({ text, heredocs }: Instruction): string {
  return [text, ...heredocs.map(({ raw, name }) => raw + name)].join('\n');
}
