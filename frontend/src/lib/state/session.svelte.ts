/**
 * Who this browser is to the node, and what it may do there: nobody in particular, or the bearer of a token, which is a key or
 * the cluster's own.
 *
 * Each tab keeps the token for itself, and gives it to other tabs of the same origin that ask: so a link opens in a new tab
 * without signing in again, and with the last tab the token is forgotten. If the user chooses to stay signed in, local storage
 * keeps the token too, until the user signs out.
 */
import { api, ApiError, type AddressInfo, type Me, type NewSession, type Right } from '$lib/api';
import { currentToken, setToken, whenUnauthorized, whenWithout } from '$lib/api/http';
import { identity } from '$lib/api/identity';
import { deviceName } from '$lib/format/device';
import { homeFolder, managesKeys, may } from '$lib/format/grants';
import { load, save } from './stored';

type Message = { ask: true } | { token: string | null };

/** How long a tab without a token waits for one that has it. */
const ANSWER_MS = 400;

const storedToken = (storage: 'local' | 'session'): string | null => load(storage, 'token', (v) => (typeof v === 'string' ? v : null));

/** Identifies a user across devices, or else a key. Null for an anonymous visitor. A removed user's name can be reused. */
const ownerOf = ({ id, user }: Me): string | null => (user ? `${user.name} ${user.created_at}` : id === 'anyone' ? null : id);

export class Session {
	/** The node asked for a token, or refused the one that it got. */
	needed = $state(false);
	/** A token is set. */
	signedIn = $state(false);
	/** The token is kept after the last tab is closed. */
	stays = $state(false);
	/** This is the page of a share link. */
	isVisitor = $state(false);
	/** Who asks, as the node says; null until it has said so. */
	me = $state.raw<Me | null>(null);
	address = $state.raw<AddressInfo | null>(null);
	/** Whether keys for anything may be made. */
	readonly managesKeys = $derived(this.me === null || managesKeys(this.me.grants));
	/** Whether links to anything may be made. */
	readonly shares = $derived(this.managesKeys || !!this.me?.grants.some(({ right }) => right === 'share'));
	/** Whether the user may sign other devices in. Anonymous users and links, whose ids start with KL, may not. */
	readonly signsInDevices = $derived(this.me !== null && this.me.id !== 'anyone' && !this.me.id.startsWith('KL'));
	/** Whether the user may run the cluster, and so starts on its overview. */
	readonly operates = $derived(this.may('admin', ''));
	/** The account, if this device is signed in as a user and not with a plain key. */
	readonly user = $derived(this.me?.user ?? null);
	/** Whether to show the simple UI, without anything about the cluster. */
	readonly isMember = $derived(this.user !== null && !this.operates);
	/** The folder that contains everything that the user may use. */
	readonly home = $derived(homeFolder(this.me?.grants ?? []));
	/** The folder that opens after signing in. */
	readonly startFolder = $derived(this.user?.home ?? this.home);
	/** Whether the user may see the trash and earlier versions. Anonymous users and links may not. */
	readonly seesHistory = $derived(this.me !== null && this.me.knows_cluster && this.me.id !== 'anyone');
	/** Whether anything at all may be written. */
	readonly writes = $derived(this.me === null || this.me.grants.some(({ right }) => right !== 'read' && right !== 'share'));
	/** The origin for links that others will open: the node's public address, its address at home, or else this page's. */
	readonly publicOrigin = $derived(this.me?.public_url ?? this.me?.home_url ?? location.origin);
	/** The cluster's local name, unless there is a public address. */
	readonly localOrigin = $derived(this.me?.public_url ? null : (this.address?.local_url ?? null));
	/** The origin for a device that stays connected. */
	readonly deviceOrigin = $derived(this.localOrigin ?? this.publicOrigin);
	/** The origin for programs, many of which resolve no local names. */
	readonly programOrigin = $derived(this.localOrigin ? (this.address?.numeric_url ?? this.publicOrigin) : this.publicOrigin);
	#token: string | null = null;
	#listeners = new Set<() => void>();
	/** The owner of this tab's drafts and uploads, also after the token was revoked. Anonymous work passes to the next sign-in. */
	#owner: string | null = null;
	#ownerListeners = new Set<() => void>();
	/** The other tabs of this origin. */
	#tabs = new BroadcastChannel('kepler.session');
	#asking: Promise<boolean> | null = null;
	#answered: () => void = () => {};

	constructor() {
		const token = storedToken('session') ?? storedToken('local');
		if (token) this.#take(token);
		whenUnauthorized(() => (this.needed = true));
		whenWithout(() => this.#find());
		this.#tabs.onmessage = ({ data }: MessageEvent<Message>) => this.#heard(data);
	}

	#heard(message: Message): void {
		if ('ask' in message) {
			if (this.#token !== null && !this.needed) this.#tell({ token: this.#token });
		} else if (message.token === null) {
			if (this.#token !== null) this.#change(null);
		} else if (this.#wants(message.token)) {
			// If the lookup fails, this tab stays on the sign-in page.
			this.#adoptFromTab(message.token).catch(() => {});
		}
	}

	#wants(token: string): boolean {
		return token !== this.#token && (this.needed || (this.#asking !== null && this.#token === null));
	}

	async #adoptFromTab(token: string): Promise<void> {
		const owner = this.#owner === null ? null : ownerOf(await api.access.holderOf(token));
		if (!this.#wants(token)) return;
		this.needed = false;
		this.#change(token, owner);
		this.#answered();
	}

	#tell(message: Message): void {
		this.#tabs.postMessage(message);
	}

	/** Looks for a token in the other tabs; whether there is one then. */
	#find(): Promise<boolean> {
		return (this.#asking ??= this.#ask().finally(() => (this.#asking = null)));
	}

	async #ask(): Promise<boolean> {
		await new Promise<void>((resolve) => {
			this.#answered = resolve;
			setTimeout(resolve, ANSWER_MS);
			this.#tell({ ask: true });
		});
		return this.#token !== null;
	}

	#take(token: string | null): void {
		this.#token = token;
		setToken(token);
		save('session', 'token', token);
		this.signedIn = token !== null;
		this.stays = token !== null && token === storedToken('local');
	}

	#change(token: string | null, owner: string | null = null): void {
		const ownerLeaves = token === null || (this.#owner !== null && owner !== this.#owner);
		if (ownerLeaves) for (const listener of this.#ownerListeners) listener();
		this.#owner = owner;
		this.me = null;
		this.#take(token);
		for (const listener of this.#listeners) listener();
	}

	/** Asks the node who this browser is to it. @throws as {@link api.access.me} does. */
	async learn(): Promise<Me> {
		const token = currentToken();
		const me = await api.access.me();
		if (token === currentToken()) {
			// It is asked for every few seconds, and a new object would redraw the page.
			if (JSON.stringify(me) !== JSON.stringify(this.me)) this.me = me;
			this.#owner ??= ownerOf(me);
		}
		// Who is let in without a token may have one in another tab.
		if (me.id === 'anyone' && this.#token === null) void this.#find();
		return me;
	}

	/** Asks for the cluster's id and address. If that fails, the known ones stay. */
	async learnAddress(): Promise<void> {
		this.address = await api.access.address().catch(() => this.address);
		// Under https, the certificate identifies the server.
		if (this.address?.cluster_id && location.protocol === 'http:') await identity.learn(this.address.cluster_id);
	}

	/** A user's permissions change when folders are shared or renamed. If this fails, the known ones stay. */
	refresh(): void {
		if (this.user) this.learn().catch(() => {});
	}

	/** Whether the node lets that be done with a file, or with all that is in a folder; until it has said so, it does. */
	may(right: Right, name: string): boolean {
		return this.me === null || may(this.me.grants, right, name);
	}

	/** Whether to show a Share button. A member without the permission gets it too, and learns there whom to ask. */
	offersShare(name: string): boolean {
		return this.may('share', name) || (this.isMember && this.may('read', name));
	}

	/** Whether a name in a member's trash is from a shared folder that was renamed or deleted since. */
	isFormerName(name: string): boolean {
		return this.isMember && !this.may('read', name);
	}

	/** Whether to offer destroying the history of a file or folder. For a member, the top stands for all their folders. */
	mayPurge(name: string): boolean {
		return this.may('admin', name) || (this.isMember && (name === '' || this.may('write', name)));
	}

	/** Uses a key for as long as this page is open: it is kept nowhere else, and no other tab is told. */
	visit(key: string): void {
		this.#tabs.close();
		this.isVisitor = true;
		this.#token = null;
		this.needed = false;
		this.me = null;
		setToken(key);
	}

	/** Tries a token; false if the node refuses it. `stay`: as for {@link setStays}. */
	async signIn(token: string, stay = false): Promise<boolean> {
		try {
			await this.#adopt(token, stay);
			return true;
		} catch (error) {
			if (!(error instanceof ApiError && error.status === 401)) throw error;
			this.needed = true;
			this.#take(null);
			return false;
		}
	}

	/** Leaves the sign-in page as an anonymous visitor. */
	skipSignIn(): void {
		this.needed = false;
		if (this.#owner !== null) this.#change(null);
	}

	/** Signs in as a user, and stays signed in. @throws as {@link api.users.signIn} does. */
	async signInAs(credentials: Omit<NewSession, 'device'>, otp = ''): Promise<void> {
		const session = { ...credentials, device: deviceName(navigator) };
		const token = otp ? await api.secondFactors.signIn({ session, otp }) : await api.users.signIn(session);
		await this.#adopt(token, true);
	}

	async #adopt(token: string, stay: boolean): Promise<void> {
		// Identify the holder first, so that another person's uploads never run with this token.
		const owner = ownerOf(await api.access.holderOf(token));
		this.needed = false;
		this.#change(token, owner);
		this.setStays(stay);
		this.#tell({ token });
	}

	/** Sets whether this browser keeps the token after its last tab is closed. */
	setStays(stay: boolean): void {
		save('local', 'token', stay ? this.#token : null);
		// The browser may refuse to store it.
		this.stays = storedToken('local') !== null;
	}

	/** Forgets the token at once, in every tab, and revokes the key of a user's device. @throws if that key stays valid. */
	async signOut(): Promise<void> {
		const revoked = this.me?.user && api.access.revoke(this.me.id);
		this.setNeedsFreshLogin(true);
		this.setStays(false);
		this.#change(null);
		this.#tell({ token: null });
		await revoked;
	}

	/** Whether this browser was signed out since the provider last asked who is there. Its session at the provider may have lived on. */
	needsFreshLogin(): boolean {
		return load('local', 'needs-fresh-login', (value) => value === true) ?? false;
	}

	setNeedsFreshLogin(isNeeded: boolean): void {
		save('local', 'needs-fresh-login', isNeeded || null);
	}

	/** Calls back on sign-out and before another person's token takes effect, until the returned function is called. */
	whenOwnerLeaves(callback: () => void): () => void {
		this.#ownerListeners.add(callback);
		return () => this.#ownerListeners.delete(callback);
	}

	/** Calls back whenever the token changes, until the returned function is called. */
	whenChanged(callback: () => void): () => void {
		this.#listeners.add(callback);
		return () => this.#listeners.delete(callback);
	}
}

export const session = new Session();
