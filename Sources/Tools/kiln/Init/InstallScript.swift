/// The `install` script in a machine's folder, which fills /etc/kiln and starts the service.
///
/// Copying alone is not enough, because the secrets must belong to the service's user. It is a
/// shell script so that an operator can read it before running it as root.
enum InstallScript {
    /// Returns the script for a cache node's files.
    static func forCacheNode(installing names: [String]) -> NewFile {
        script([head(unit: "kiln", settings: "kiln.conf", names), files, service, cacheNodeSteps])
    }

    /// Returns the script for a near node's files.
    static func forNearNode(_ near: PlannedNearNode, installing names: [String]) -> NewFile {
        let key = NextSteps.quoted("\(near.account.prefix)kiln-install")
        let head =
            head(unit: near.unit, settings: near.settingsFile, names)
            + "\nsocket=\(near.socket) group=\(near.group) key=\(key)"
        return script([head, files, service, nearNodeSteps])
    }

    private static func script(_ parts: [String]) -> NewFile {
        NewFile("install", parts.joined(separator: "\n\n") + "\n", isExecutable: true)
    }

    private static func head(unit: String, settings: String, _ names: [String]) -> String {
        """
        #!/bin/sh
        # Written by `kiln init`. Copies this folder's files to /etc/kiln and starts \(unit).
        set -eu
        cd "$(dirname "$0")"
        PATH=$PATH:/usr/local/bin:/usr/sbin:/sbin
        unit=\(unit) settings=\(settings) files='\(names.joined(separator: " "))'
        start_options='\(FolderUpdate.startOptions.joined(separator: " "))'
        reload_options='\(FolderUpdate.reloadOptions.joined(separator: " "))'
        replace=false delete=false action=start attempts=30
        """
    }

    private static let files = #"""
        fail() { echo "install: $*" >&2; exit 1; }
        is_running() { systemctl --quiet is-active $unit; }
        is_among() { case " $2 " in *" $1 "*) true ;; *) false ;; esac; }

        # Prints the name that a file has in this folder. The newest certificate counts.
        source_of() {
            case $1 in
            node.pem) printf '%s\n' node-[0-9]*.pem | sort -V | tail -n 1 ;;
            *) echo "$1" ;;
            esac
        }

        check_machine() {
            [ "$(id -u)" = 0 ] || fail "run this as root, or with sudo"
            command -v systemctl >/dev/null || fail "this machine has no systemd"
            if ! command -v kiln >/dev/null || ! getent passwd kiln >/dev/null; then
                fail "install the kiln package first"
            fi
            for file in $files; do
                [ -s "$(source_of "$file")" ] || fail "$file is missing: copy the folder again"
            done
            if $delete && [ -e ../admin/cluster.conf ]; then
                fail "--delete-folder is for a copy, and this is the original folder"
            fi
        }

        # Succeeds if the installed settings are the package's, and no node runs with them.
        is_unconfigured() {
            defaults='^ *(memory-limit = 64|memory-file = systemd)? *(#.*)?$'
            ! is_running && ! grep -Evq "$defaults" /etc/kiln/$settings
        }

        is_installed() { cmp -s "$(source_of "$1")" "/etc/kiln/$1"; }
        checksum() { sha256sum <"/etc/kiln/$1"; }

        # Prints the names of the settings that differ from the installed ones.
        changed_options() {
            for version in $settings /etc/kiln/$settings; do
                sed -E 's/(^|\s)#[^"]*$//; s/\s+//g; /^$/d' "$version" | sort -u
            done | sort | uniq -u | cut -d= -f1 | sort -u
        }

        # Succeeds if replacing a file loses no edit, and keeps the node in its place and cluster.
        is_replaceable() {
            case $1 in
            ca.pem | cluster.key) return 1 ;;
            "$settings")
                if is_unconfigured; then return 0; fi
                # Release 0.4.0 recorded no checksums, and left the lists of nodes behind.
                if [ ! -e "/etc/kiln/.installed/$1" ]; then
                    if ! changed_options | grep -Evxq 'join|servers'; then return 0; fi
                fi
                if changed_options | grep -xq node-name; then return 1; fi
                ;;
            esac
            checksum "$1" | cmp -s - "/etc/kiln/.installed/$1"
        }

        # Copies files to $staged, and checks them with the settings in the file $1.
        stage() {
            staged=$(mktemp -d /etc/kiln/.new-XXXXXX)
            trap 'rm -r "$staged"' EXIT
            chmod 755 "$staged"
            cp "$1" "$staged/settings"
            shift
            for file; do
                case $file in
                *.conf | ca.pem | metrics-ca.pem) owner=root mode=644 ;;
                admin.password) owner=root mode=600 ;;
                *) owner=kiln mode=600 ;;
                esac
                install -o $owner -m $mode "$(source_of "$file")" "$staged/$file"
                sed -Ei "s,/etc/kiln/($file( |\$)),$staged/\\1," "$staged/settings"
            done
            kiln config check "$staged/settings" >/dev/null ||
                fail "$settings does not work on $(uname -n), so nothing was installed"
        }

        # Raises $action to what a running service needs for a changed file.
        plan_action() {
            case $1 in
            admin.password) ;;
            # A near node stays logged in with its old password until it restarts.
            *.password) action=restart ;;
            "$settings")
                for option in $(changed_options); do
                    if is_among "$option" "$reload_options"; then
                        [ $action = restart ] || action=reload
                    elif ! is_among "$option" "$start_options"; then
                        action=restart
                    fi
                done
                ;;
            *) [ $action = restart ] || action=reload ;;
            esac
        }

        # Installs a staged file atomically. If it differs, the previous one is kept as NAME.~N~.
        put() {
            if ! is_installed "$1"; then
                if is_running; then plan_action "$1"; fi
                if [ -e "/etc/kiln/$1" ]; then
                    echo "Replacing /etc/kiln/$1."
                    cp -pf --backup=numbered "/etc/kiln/$1" "/etc/kiln/$1"
                fi
            fi
            mv "$staged/$1" "/etc/kiln/$1"
            install -d -m 700 /etc/kiln/.installed
            checksum "$1" >"/etc/kiln/.installed/$1"
        }

        put_all() {
            refused=
            for file in $files; do
                if $replace || [ ! -e "/etc/kiln/$file" ] || is_installed "$file"; then continue; fi
                if is_replaceable "$file"; then
                    replaced="${replaced:-} /etc/kiln/$file"
                    continue
                fi
                refused="$refused /etc/kiln/$file"
                if [ "$file" = $settings ]; then diff /etc/kiln/$settings $settings >&2 || true; fi
            done
            if [ -n "$refused" ]; then
                fail "nothing was installed, because these files were edited on this machine or" \
                    "belong to another setup:$refused. Move any edits to admin/cluster.conf, or" \
                    "add --replace to replace these files${replaced:+ and$replaced}."
            fi
            [ -d /etc/kiln ] || install -d -m 755 /etc/kiln
            # shellcheck disable=SC2086
            stage $settings $files
            for file in $files; do put "$file"; done
        }

        # Removes only this folder's own files, since it may have been copied into another one.
        delete_folder() {
            $delete || return 0
            # shellcheck disable=SC2086
            rm -f $files node-[0-9]*.pem install
            rmdir --ignore-fail-on-non-empty "$PWD"
        }
        """#

    private static let service = #"""
        activate() {
            systemctl --quiet enable $unit
            systemctl $action $unit || fail "$unit did not $action: see \`journalctl -u $unit\`"
        }

        # Repeats `try_request` until it succeeds. A node also runs without its cluster, so only a
        # request shows that it works.
        check_request() {
            attempt=1
            until try_request; do
                is_running || fail "$unit is not running: see \`journalctl -u $unit\`"
                if [ $attempt = $attempts ]; then
                    ask status >&2 || true
                    fail "$unit is installed and keeps trying, but it cannot store a key"
                fi
                attempt=$((attempt + 1))
                sleep 1
            done
        }

        report() {
            case $action in
            reload) state='is reloading its files' ;;
            restart) state='has restarted' ;;
            *) state='is running' ;;
            esac
            echo "$unit $state on $(uname -n), and starts at boot. $1"
        }
        """#

    private static let cacheNodeSteps = #"""
        # Runs a command at this node, without the variables of an administrator's shell.
        ask() {
            port=$(sed -n 's/^port *= *\([0-9]*\).*/\1/p' $settings)
            if [ -e admin.password ]; then
                set -- "$@" --user admin --password-file admin.password --ca-file ca.pem
            fi
            env -i "$(command -v kiln)" "$@" --server "127.0.0.1:${port:-11211}"
        }

        # The first founders can only wait; the last one finds the others within a few attempts.
        try_request() {
            result='No request was tried, because this folder has no admin.password.'
            if [ -e users ] && [ ! -e admin.password ]; then return; fi
            result='It has stored a key.'
            if answer=$(ask set "kiln-install:$attempt" ok --ttl 10 2>&1); then return; fi
            result='It is waiting for the other founding nodes.'
            case $answer in *'no cluster yet'*) ;; *) return 1 ;; esac
            [ $attempt -ge 3 ] && grep -q '^bootstrap-expect' $settings
        }

        # The next node must not restart while this one's backups are incomplete.
        await_backups() {
            [ $action = restart ] && grep -q '^join.*,' $settings || return 0
            if answer=$(ask backup --wait 2>&1); then return; fi
            case $answer in
            *'no key is backed up'* | *'no cluster yet'*) ;;
            # Waiting makes no room, and the next node may be getting more memory.
            *'had no room'*) echo "$answer" >&2 ;;
            *) fail "$unit has restarted, but wait before you go on to the next node: $answer" ;;
            esac
        }

        renew() {
            [ -e ca.pem ] || fail "this cluster has no certificates"
            name=$(grep '^node-name' $settings)
            if ! is_installed ca.pem || ! grep -Fxq "$name" /etc/kiln/$settings; then
                fail "this machine has another ca.pem or node-name than this folder"
            fi
            stage /etc/kiln/$settings node.pem
            put node.pem
            if is_running; then systemctl reload $unit; fi
            echo "$(source_of node.pem) is installed on $(uname -n)."
        }

        certificate=false
        for word; do
            case $word in
            --replace) replace=true ;;
            --certificate) certificate=true ;;
            --delete-folder) delete=true ;;
            *) fail "usage: install [--replace | --certificate] [--delete-folder]" ;;
            esac
        done
        check_machine
        if $certificate; then
            renew
        else
            put_all
            activate
            check_request
            case $result in *stored*) await_backups ;; esac
            report "$result"
        fi
        delete_folder
        """#

    private static let nearNodeSteps = #"""
        # Runs a command at the socket, without the variables of an administrator's shell.
        ask() { env -i "$(command -v kiln)" "$@" --server $socket; }
        try_request() { ask set --encoded "$key:$attempt" ok --ttl 10 >/dev/null 2>&1; }

        users=
        for word; do
            case $word in
            --replace) replace=true ;;
            --delete-folder) delete=true ;;
            -*) fail "usage: install [--replace] [--delete-folder] [USER...]" ;;
            *)
                getent passwd "$word" >/dev/null || fail "this machine has no user $word"
                users="$users $word"
                ;;
            esac
        done
        check_machine
        put_all
        getent group $group >/dev/null || groupadd --system $group
        for user in $users; do usermod -aG $group "$user"; done
        activate
        check_request
        report 'It has stored a key.'
        if [ -n "$users" ]; then
            echo "The group $group may use $socket. Restart its new members' programs."
            echo "A program that changes its own user must take that user's groups too, which" \
                "gunicorn does only with --initgroups."
        fi
        delete_folder
        """#
}
