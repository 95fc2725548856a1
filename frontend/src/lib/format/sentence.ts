/** Splits a text so that the odd parts are `names`, which it has in that order. A name may also be a word of the text, so the search runs from the end. */
export function splitAtNames(text: string, names: string[]): string[] {
	const parts: string[] = [];
	let rest = text;
	for (const name of [...names].reverse()) {
		const start = rest.lastIndexOf(name);
		if (name === '' || start < 0) continue;
		parts.unshift(name, rest.slice(start + name.length));
		rest = rest.slice(0, start);
	}
	return [rest, ...parts];
}
