/**
 * The entry point for the part of the Compose add-on that runs in the cluster. It is separate from the package's main
 * entry point, so that the control plane does not load the code of the CLI commands.
 */
export { stackServiceDefinition } from '../stack-service/definition.ts';
export { slotOf } from '../plan/replacement.ts';
export { type StackService, type StackServiceSpec, stackServices } from '../stack-service/stack-service.ts';
export { type ComposeControllerOptions, startComposeController } from './controller.ts';
export { controllerRules, electionName, writersPolicy } from './installation.ts';
