/** Our verbs are a small part of kubectl's. For the rest, the user gets the same command line for kubectl. */
import { OperatingError } from '@flotilla/base';
import { Command, type CommanderError } from 'commander';
import { type KubeconfigChoice, chooseKubeconfig, kubeconfigOfEnvironment } from './cluster-choice/choose-cluster.ts';
import { pathWord, shellWord } from './cluster-choice/hints.ts';
import { withChoice } from './cluster-choice/cluster-flags.ts';

const sharedVerbs = ['apply', 'delete', 'get', 'logs', 'top'];

export const kubectlOnlyVerbs =
  `annotate api-resources api-versions attach auth autoscale certificate cluster-info config
  cordon cp create debug describe diff drain edit events exec explain expose kustomize label patch port-forward replace
  rollout run scale set taint uncordon wait`.split(/\s+/);

/** Whether kubectl may understand the arguments that commander has rejected. */
export function isForKubectl(args: readonly string[], { code }: CommanderError): boolean {
  if (!/unknownOption|invalidArgument|excessArguments|missingMandatoryOptionValue/.test(code)) return false;
  // kubectl takes flags before the verb too.
  const candidates = args[0]?.startsWith('-') ? args : args.slice(0, 1);
  return candidates.some((arg) => sharedVerbs.includes(arg) || kubectlOnlyVerbs.includes(arg));
}

/** kubectl reads `-n=shop` as `-n shop`. Commander would take the `=` for a part of the value. */
export function withKubectlSyntax(args: readonly string[]): readonly string[] {
  return sharedVerbs.includes(args[0] ?? '') ? args.map((arg) => arg.replace(/^(-[cflno])=(?=.)/, '$1')) : args;
}

/** The sentence with kubectl's command. Our flags that choose a cluster become `--kubeconfig`. */
export function kubectlHint(args: readonly string[], env: KubeconfigChoice['env']): string {
  const end = args.includes('--') ? args.indexOf('--') : args.length;
  const parser = withChoice(new Command()).option('--kubeconfig <file>');
  const { operands, unknown } = parser.parseOptions(args.slice(0, end));
  const rest = [...operands, ...unknown, ...args.slice(end)].map(shellWord).join(' ');
  try {
    const kubeconfig = chooseKubeconfig({ ...parser.opts<KubeconfigChoice>(), env });
    const flag = kubeconfig === kubeconfigOfEnvironment(env) ? '' : `--kubeconfig ${pathWord(kubeconfig)} `;
    return `use kubectl for that: kubectl ${flag}${rest}`;
  } catch (error) {
    if (!(error instanceof OperatingError)) throw error;
    // Without the flag, the command would act on whatever cluster kubectl defaults to.
    return `use kubectl for that: kubectl --kubeconfig FILE ${rest}\n${error.message}`;
  }
}
