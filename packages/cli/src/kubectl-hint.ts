/**
 * Flotilla implements only a few of kubectl's verbs and flags. When the user types another one, this module builds a
 * hint with the equivalent kubectl command line.
 */
import { OperatingError, shellWord } from '@flotilla/base';
import { Command, type CommanderError } from 'commander';
import {
  type KubeconfigChoice,
  chooseKubeconfig,
  kubeconfigOfEnvironment,
  publishedKubeconfig,
} from './cluster-choice/choose-cluster.ts';
import { pathWord } from './cluster-choice/hints.ts';
import { withChoice } from './cluster-choice/cluster-flags.ts';
import { findCommand } from './command-table.ts';

const kubectlOnlyVerbs = `annotate api-resources api-versions attach auth autoscale certificate cluster-info config
  cordon cp create debug describe diff drain edit events exec explain expose kustomize label patch port-forward replace
  rollout run scale set taint uncordon wait`.split(/\s+/);

/** Returns true if the arguments that commander rejected look like a kubectl command. */
export function isForKubectl(args: readonly string[], { code }: CommanderError): boolean {
  if (!/unknownOption|invalidArgument|excessArguments|missingMandatoryOptionValue/.test(code)) return false;
  // If the command starts with a flag, look for the verb in all arguments, because kubectl also accepts flags before
  // the verb.
  const candidates = args[0]?.startsWith('-') ? args : args.slice(0, 1);
  return candidates.some((arg) => findCommand(arg)?.isKubectlVerb || kubectlOnlyVerbs.includes(arg));
}

/**
 * Maps commands of minikube, kind and k3d to the Flotilla equivalent to suggest. Commander's spelling-based suggestion
 * would be wrong, for example `top` for `stop`.
 */
const counterparts = new Map([
  ['start', '`flotilla up --detach`'],
  ['stop', '`flotilla down`'],
  ['service', '`flotilla url NAME`'],
  ['tunnel', '`flotilla url NAME`: load balancers answer without a tunnel'],
  ['profile', '`flotilla list`'],
  ['load', '`flotilla image load`'],
  ['build', '`flotilla image build` or `flotilla compose build`'],
]);

/** @throws OperatingError `INVALID_OPTIONS` with what to type instead, if the command is another program's */
export function refuseForeignCommand(args: readonly string[], env: KubeconfigChoice['env']): void {
  const [word = ''] = args;
  if (kubectlOnlyVerbs.includes(word)) throw new OperatingError('INVALID_OPTIONS', kubectlHint(args, env));
  const counterpart = counterparts.get(word);
  if (counterpart) throw new OperatingError('INVALID_OPTIONS', `there is no command ${word}; use ${counterpart}`);
}

/**
 * Returns the hint that shows the equivalent kubectl command. Flotilla's flags that select a cluster are replaced by
 * `--kubeconfig`.
 */
export function kubectlHint(args: readonly string[], env: KubeconfigChoice['env']): string {
  const end = args.includes('--') ? args.indexOf('--') : args.length;
  const parser = withChoice(new Command()).option('--kubeconfig <file>');
  const { operands, unknown } = parser.parseOptions(args.slice(0, end));
  const words = [...operands, ...unknown, ...args.slice(end)].map(shellWord).join(' ');
  try {
    const { file, context } = publishedKubeconfig(chooseKubeconfig({ ...parser.opts<KubeconfigChoice>(), env }));
    const fileFlag = file === kubeconfigOfEnvironment(env) ? '' : `--kubeconfig ${pathWord(file)} `;
    const contextFlag = context === undefined ? '' : `--context ${shellWord(context)} `;
    return `use kubectl for that: kubectl ${fileFlag}${contextFlag}${words}`;
  } catch (error) {
    if (!(error instanceof OperatingError)) throw error;
    // No kubeconfig was found, so suggest a `--kubeconfig` placeholder. Without that flag, kubectl would act on its
    // default cluster, which may be the wrong one.
    return `use kubectl for that: kubectl --kubeconfig FILE ${words}\n${error.message}`;
  }
}
