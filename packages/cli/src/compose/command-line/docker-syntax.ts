/** Makes commander read the arguments of `flotilla compose` as Docker Compose does, and explains what it refuses. */
import type { Command } from 'commander';
import { meansTrue } from '@flotilla/compose/commands/booleans';

const noBuildKit = "it needs BuildKit, and Flotilla's own builder has no such feature";
const noDigests = '`compose config` contacts no registry; write the digests into the compose file';

/** The reasons for refusing commands and flags of Docker Compose. A flag without a command is refused everywhere. */
const refusals: ReadonlyMap<string, string> = new Map([
  ['bridge', '`compose convert` prints the project as Kubernetes manifests'],
  ['publish', 'Flotilla does not keep projects in registries; `compose push` pushes their images'],
  ...['builder', 'check', 'print', 'provenance', 'sbom', 'ssh'].map((flag) => [`build --${flag}`, noBuildKit] as const),
  ...['-m', '--memory'].map((flag) => [`build ${flag}`, 'the builder cannot limit the memory of a build'] as const),
  ['config --lock-image-digests', noDigests],
  ['config --resolve-image-digests', noDigests],
  ['events --since', 'past events of containers are not kept; `kubectl events` shows those of the pods'],
  ['exec --privileged', 'a command cannot have more privileges than its container; use `compose run --cap-add`'],
  ['up --menu', 'there are no keyboard shortcuts; --watch and --detach do what they would'],
  ['watch --prune', 'a rebuild keeps the earlier image; `flotilla image prune` removes unused images'],
]);

/** Makes `compose` and its subcommands give the reason when they refuse a command or flag of Docker Compose. */
export function explainRefusals(group: Command): void {
  for (const command of [group, ...group.commands]) {
    command.configureOutput({
      outputError(text, write) {
        const [, kind, name = ''] = /^error: unknown (option|command) '(-\w|[^=']*)/.exec(text) ?? [];
        const reason = refusals.get(`${command.name()} ${name}`) ?? refusals.get(name);
        if (reason === undefined) return write(text);
        const subject = `the ${kind === 'option' ? 'flag' : 'command'} '${name}'`;
        write(`error: flotilla compose does not support ${subject}: ${reason}. Nothing was done.\n`);
      },
    });
  }
}

/**
 * Rewrites the spellings that commander lacks: `-t=0` becomes `-t 0`, `--build=true` becomes `--build`, and
 * `--build=false` is dropped. A flag that is on by default must declare `--flag=false` as an option of its own. The
 * values of flags and the command for a container are left alone.
 */
export function rewriteArguments(command: Command, args: readonly string[]): readonly string[] {
  const [word, ...rest] = args;
  if (word === undefined || word === '--') return args;
  if (!word.startsWith('-')) {
    if (['run', 'exec'].includes(command.name())) return args;
    return [word, ...rewriteArguments(command.commands.find((one) => one.name() === word) ?? command, rest)];
  }
  const find = (flag: string) => command.options.find(({ short, long }) => flag === short || flag === long);
  const [flag = '', value] = word.split(/=(.*)/s);
  // In a cluster such as `-de`, only the last flag can take a separate value.
  const isCluster =
    /^-\w{2,}$/.test(flag) &&
    flag
      .slice(1, -1)
      .split('')
      .every((one) => !find(`-${one}`)?.required);
  const option = find(isCluster ? `-${flag.at(-1)}` : flag);
  if (option?.required) {
    const following = value === undefined ? rest : [value, ...rest];
    return [flag, ...following.slice(0, 1), ...rewriteArguments(command, following.slice(1))];
  }
  const others = rewriteArguments(command, rest);
  if (!isCluster && /^-\w./.test(flag)) return [word, ...others];
  if (meansTrue(value)) return [flag, ...others];
  if (isCluster || !/^(0|f|false)$/i.test(value ?? '')) return [word, ...others];
  const negation = `${option?.long}=false`;
  if (find(negation)) return [negation, ...others];
  return option || refusals.has(flag) || refusals.has(`${command.name()} ${flag}`) ? others : [word, ...others];
}
