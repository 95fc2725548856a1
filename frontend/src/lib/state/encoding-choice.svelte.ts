/** The encoding that the user last chose in a preview. The editor uses it too. */
let choice = $state.raw<{ name: string; encoding: string } | null>(null);

export const chosenEncoding = (name: string): string | undefined => (choice?.name === name ? choice.encoding : undefined);

export function chooseEncoding(name: string, encoding: string): void {
	choice = { name, encoding };
}
