/** The cluster's side of the add-on. It has an entry point of its own, so that a control plane does not load the commands' side. */
export { stackServiceDefinition } from '../stack-service/definition.ts';
export { stackServices } from '../stack-service/stack-service.ts';
export { type ComposeControllerOptions, startComposeController } from './controller.ts';
export { controllerRules, electionName, writersPolicy } from './installation.ts';
