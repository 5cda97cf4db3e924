/**
 * Implements the Dockerfile instructions that change only the image's config or the build variables, and create no
 * layer.
 */
import { durationMs } from '@flotilla/base';
import { parseSignal } from '@flotilla/linux';
import { type Instruction, parseInstructions, parseJsonForm, withHeredocs } from '../dockerfile/parser.ts';
import { instructionError, splitWords } from '../dockerfile/words.ts';
import { type RunConfig, parseImageEnvironment, splitAssignment } from '../stage/stage.ts';
import { type Scope, parseCount } from './scope.ts';

/**
 * Maps each Dockerfile keyword to a function that executes the instruction and returns the config fields that it
 * changes.
 */
export const configInstructions: Readonly<Record<string, (scope: Scope) => RunConfig>> = {
  ARG({ stage, instruction, build, expand }) {
    const args = new Map(stage.args);
    for (const [name, byDefault] of declaredArgs(instruction, expand)) {
      const value = build.argValue(name, byDefault);
      if (value !== undefined) args.set(name, value);
    }
    stage.args = args;
    return {};
  },
  CMD({ stage, instruction }) {
    stage.hasOwnCommand = true;
    return { Cmd: toCommandArguments(instruction.text, stage.config) };
  },
  ENTRYPOINT: ({ stage, instruction }) => ({
    Entrypoint: toCommandArguments(instruction.text, stage.config),
    ...(!stage.hasOwnCommand && { Cmd: undefined }),
  }),
  ENV(scope) {
    const [{ stage }, assigned] = [scope, new Map(pairsOf(scope))];
    stage.args = new Map([...stage.args].filter(([name]) => !assigned.has(name)));
    const variables = new Map([...parseImageEnvironment(stage.config), ...assigned]);
    return { Env: [...variables].map(([name, value]) => `${name}=${value}`) };
  },
  EXPOSE({ stage, instruction, expand }) {
    const ports = expand(instruction.text).split(/\s+/).filter(Boolean).flatMap(parsePorts);
    return { ExposedPorts: { ...stage.config.ExposedPorts, ...setOf(ports) } };
  },
  HEALTHCHECK: (scope) => ({ Healthcheck: healthcheckOf(scope) }),
  LABEL: (scope) => ({ Labels: { ...scope.stage.config.Labels, ...Object.fromEntries(pairsOf(scope)) } }),
  MAINTAINER({ stage, instruction }) {
    stage.author = instruction.text;
    return {};
  },
  ONBUILD({ stage, instruction }) {
    const trigger = withHeredocs(instruction);
    parseTrigger(trigger, instruction.location);
    return { OnBuild: [...(stage.config.OnBuild ?? []), trigger] };
  },
  SHELL({ instruction }) {
    const words = parseJsonForm(instruction.text);
    if (!words?.length) throw instructionError('SHELL needs the JSON form, as in SHELL ["/bin/bash", "-c"]');
    return { Shell: words };
  },
  STOPSIGNAL({ instruction, expand }) {
    const signal = expand(instruction.text);
    if (parseSignal(signal) === 'SIGTERM' && !/^(?:SIG)?TERM$/.test(signal))
      throw instructionError(`invalid signal: ${signal}`);
    return { StopSignal: signal };
  },
  USER({ instruction, expand }) {
    if (instructionWords(instruction).length > 1) throw instructionError('USER takes one argument');
    return { User: expand(instruction.text) };
  },
  VOLUME({ stage, instruction, expand }) {
    const paths = instructionWords(instruction).map(expand);
    if (paths.includes('')) throw instructionError('VOLUME needs a path');
    return { Volumes: { ...stage.config.Volumes, ...setOf(paths) } };
  },
};

/** Returns an instruction's arguments as unexpanded words, from either the JSON form or the shell form. */
export function instructionWords({ text, escape }: Instruction): readonly string[] {
  return parseJsonForm(text) ?? splitWords(text, escape);
}

export function toCommandArguments(text: string, config: RunConfig): readonly string[] {
  return parseJsonForm(text) ?? [...configuredShell(config), text];
}

export function configuredShell({ Shell = ['/bin/sh', '-c'] }: RunConfig): readonly string[] {
  return Shell;
}

/** Returns the variables that an ARG instruction declares, each with its expanded default value. */
export function declaredArgs(instruction: Instruction, expand: Scope['expand']) {
  return instructionWords(instruction)
    .map(splitAssignment)
    .map(([name, value]) => [name, value === undefined ? undefined : expand(value)] as const);
}

/** Parses the instruction that follows ONBUILD. */
export function parseTrigger(text: string, location: string): readonly Instruction[] {
  const instructions = [...parseInstructions(text, { locate: () => location, escape: '\\' })];
  const forbidden = instructions.find(({ keyword }) => ['FROM', 'MAINTAINER', 'ONBUILD'].includes(keyword));
  if (forbidden) throw instructionError(`${forbidden.keyword} is not allowed as an ONBUILD trigger`);
  return instructions;
}

/** Parses the name-value pairs of ENV or LABEL, which are written as `A=1 B=2` or in the legacy form `A some text`. */
function pairsOf({ instruction, expand }: Scope): readonly (readonly [string, string])[] {
  const { text, keyword, escape } = instruction;
  const [first = '', ...rest] = splitWords(text, escape);
  if (!first.includes('=') && rest.length > 0) return [[expand(first), expand(text.slice(first.length).trim())]];
  return [first, ...rest].map(splitAssignment).map(([name, value]) => {
    if (value === undefined || name === '') throw instructionError(`${keyword} needs NAME=VALUE, not "${name}"`);
    return [expand(name), expand(value)];
  });
}

/**
 * Parses a port or port range of EXPOSE into `PORT/PROTOCOL` strings. As in Docker, a leading host address and host
 * port are accepted and ignored.
 */
function parsePorts(text: string): readonly string[] {
  const [, first, last = first, protocol = 'tcp'] = /^(?:.*:)?(\d+)(?:-(\d+))?(?:\/(tcp|udp|sctp))?$/i.exec(text) ?? [];
  if (!(Number(first) <= Number(last) && Number(last) < 65_536)) throw instructionError(`invalid port: ${text}`);
  const length = Number(last) - Number(first) + 1;
  return Array.from({ length }, (_, offset) => `${Number(first) + offset}/${protocol.toLowerCase()}`);
}

function setOf(keys: readonly string[]): Record<string, object> {
  return Object.fromEntries(keys.map((key) => [key, {}]));
}

const healthDurations = {
  interval: 'Interval',
  timeout: 'Timeout',
  'start-period': 'StartPeriod',
  'start-interval': 'StartInterval',
};

function healthcheckOf({ instruction: { text }, flags }: Scope): object {
  if (/^none$/i.test(text)) return { Test: ['NONE'] };
  const command = /^cmd\s+(.+)$/is.exec(text)?.[1];
  if (command === undefined) throw instructionError('write HEALTHCHECK CMD COMMAND, or HEALTHCHECK NONE');
  const words = parseJsonForm(command);
  const durations = Object.entries(healthDurations).flatMap(([flag, field]) =>
    flags(flag).map((value) => {
      const ms = durationMs(value);
      if (ms === undefined || ms < 0)
        throw instructionError(`--${flag} must be a duration such as 30s, not "${value}"`);
      return [field, Math.round(ms * 1e6)] as const;
    }),
  );
  const retries = flags('retries').map((value) => ['Retries', parseCount('--retries', value)] as const);
  return {
    Test: words ? ['CMD', ...words] : ['CMD-SHELL', command],
    ...Object.fromEntries([...durations, ...retries]),
  };
}
