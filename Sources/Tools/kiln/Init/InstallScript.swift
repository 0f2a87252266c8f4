/// The `install` script in a machine's folder, which fills /etc/kiln and starts the service.
///
/// Copying alone is not enough, because the secrets must belong to the service's user. It is a
/// shell script so that an operator can read it before running it as root.
enum InstallScript {
    /// Returns the script for a cache node's files.
    static func forCacheNode(installing names: [String]) -> NewFile {
        let parts = [head(unit: "kiln", settings: "kiln.conf", names), functions, cacheNodeSteps]
        return NewFile("install", parts.joined(separator: "\n\n") + "\n", isExecutable: true)
    }

    /// Returns the script for a near node's files.
    static func forNearNode(installing names: [String]) -> NewFile {
        let parts = [
            head(unit: "kiln-near", settings: "near.conf", names), functions, nearNodeSteps,
        ]
        return NewFile("install", parts.joined(separator: "\n\n") + "\n", isExecutable: true)
    }

    private static func head(unit: String, settings: String, _ names: [String]) -> String {
        """
        #!/bin/sh
        # Written by `kiln init`. Copies this folder's files to /etc/kiln and starts \(unit).
        set -eu
        cd "$(dirname "$0")"
        PATH=$PATH:/usr/sbin:/sbin
        unit=\(unit) settings=\(settings) files='\(names.joined(separator: " "))'
        replace=false changed=false
        """
    }

    private static let functions = #"""
        fail() { echo "install: $*" >&2; exit 1; }
        is_running() { systemctl --quiet is-active $unit; }

        # Prints the name that a file has in this folder. The newest certificate counts.
        source_of() {
            case $1 in
            node.pem) printf '%s\n' node-[0-9]*.pem | sort -V | tail -n 1 ;;
            *) echo "$1" ;;
            esac
        }

        check_machine() {
            [ "$(id -u)" = 0 ] || fail "run this as root"
            command -v systemctl >/dev/null || fail "this machine has no systemd"
            if ! command -v kiln >/dev/null || ! getent passwd kiln >/dev/null; then
                fail "install the kiln package first"
            fi
            for file in $files; do
                [ -s "$(source_of "$file")" ] || fail "$file is missing: copy the folder again"
            done
        }

        # Succeeds if the installed settings are the package's, and no node runs with them.
        is_unconfigured() {
            defaults='^ *(memory-limit = 64|memory-file = systemd)? *(#.*)?$'
            ! is_running && ! grep -Evq "$defaults" /etc/kiln/$settings
        }

        is_installed() { cmp -s "$(source_of "$1")" "/etc/kiln/$1"; }

        # Copies files to $staged, and checks them with the settings in the file $1.
        stage() {
            staged=$(mktemp -d /etc/kiln/.new-XXXXXX)
            trap 'rm -r "$staged"' EXIT
            chmod 755 "$staged"
            cp "$1" "$staged/settings"
            shift
            for file; do
                case $file in
                *.conf | ca.pem) owner=root mode=644 ;;
                *) owner=kiln mode=600 ;;
                esac
                install -o $owner -m $mode "$(source_of "$file")" "$staged/$file"
                sed -Ei "s,/etc/kiln/($file( |\$)),$staged/\\1," "$staged/settings"
            done
            kiln config check "$staged/settings" >/dev/null ||
                fail "$settings does not work on $(uname -n), so nothing was installed"
        }

        # Installs a staged file atomically. If it differs, the previous one is kept as NAME.~N~.
        put() {
            if ! is_installed "$1"; then
                changed=true
                if [ -e "/etc/kiln/$1" ]; then
                    cp -pf --backup=numbered "/etc/kiln/$1" "/etc/kiln/$1"
                fi
            fi
            mv "$staged/$1" "/etc/kiln/$1"
        }

        put_all() {
            for file in $files; do
                if $replace || [ ! -e "/etc/kiln/$file" ] || is_installed "$file"; then continue; fi
                if [ "$file" = $settings ] && is_unconfigured; then continue; fi
                fail "/etc/kiln/$file differs from this folder's, so nothing was installed." \
                    "Add --replace to replace it and restart $unit."
            done
            [ -d /etc/kiln ] || install -d -m 755 /etc/kiln
            # shellcheck disable=SC2086
            stage $settings $files
            for file in $files; do put "$file"; done
        }

        start() {
            if $changed && is_running; then action=restart; else action=start; fi
            systemctl --quiet enable $unit
            systemctl $action $unit || fail "$unit has not started: see \`journalctl -u $unit\`"
        }

        report() { echo "$unit is running on $(uname -n), and starts at boot."; }
        """#

    private static let cacheNodeSteps = #"""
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

        case $* in
        '') ;;
        --replace) replace=true ;;
        --certificate) check_machine; renew; exit ;;
        *) fail "usage: install [--replace | --certificate]" ;;
        esac
        check_machine
        put_all
        start
        report
        """#

    private static let nearNodeSteps = #"""
        socket=/run/kiln/near.sock attempts=30

        # Runs a command at the socket, without the variables of an administrator's shell.
        ask() { env -i "$(command -v kiln)" "$@" --server $socket; }

        # A near node also runs without its cluster, so only a request shows that it works.
        check_request() {
            for attempt in $(seq $attempts); do
                if ask set "kiln-install:$attempt" ok --ttl 10 >/dev/null 2>&1; then return; fi
                sleep 1
            done
            ask status >&2 || true
            fail "$unit is installed and keeps trying, but it cannot store a key in the cluster"
        }

        if [ "${1:-}" = --replace ]; then replace=true; shift; fi
        for user; do
            case $user in -*) fail "usage: install [--replace] [USER...]" ;; esac
            getent passwd "$user" >/dev/null || fail "this machine has no user $user"
        done
        check_machine
        put_all
        for user; do usermod -aG kiln-near "$user"; done
        start
        check_request
        report
        echo "The group kiln-near may use $socket. Restart its new members' programs."
        """#
}
