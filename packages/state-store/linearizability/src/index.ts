/** A linearizability checker, with models of a register and of etcd's keyspace. */
export { checkEtcdHistory } from './etcd-check.ts';
export {
  type Compare,
  type EtcdInput,
  type EtcdOutput,
  type KeyAnswer,
  type KeyInterval,
  type KeyOperation,
  type KeyRow,
  type KeyState,
  type KeyspaceState,
  emptyKeyspace,
  applyEtcdInput,
  plainEtcdModel,
  revisionAwareEtcdModel,
} from './etcd-model.ts';
export { type History, type Model, type Operation, partitionHistory } from './history.ts';
export { type Register, type RegisterInput, type RegisterOutput, registerModel } from './register-model.ts';
export { type Verdict, checkLinearizable } from './search.ts';
