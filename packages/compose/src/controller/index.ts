/** The cluster's side of the add-on. It has an entry point of its own, so that a control plane does not load the commands' side. */
export { stackServiceDefinition } from '../stack-service/definition.ts';
export { type ComposeControllerOptions, startComposeController } from './controller.ts';
export { controllerRules, leaseRules, userRules, writersPolicy } from './installation.ts';
