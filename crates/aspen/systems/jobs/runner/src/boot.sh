# Fills the present folder with what a guest boots from. Arguments: the kernel, this program, and the text of `init.sh`.
set -eu
umask 022
fail() { echo "$*" >&2 && exit 1; }

busybox=$(command -v busybox) && ! ldd "$busybox" >/dev/null 2>&1 || fail "a statically linked busybox is not installed"
# See "The Linux/x86 Boot Protocol".
[ "$(od -An -c -j514 -N4 "$1" 2>/dev/null | tr -d ' ')" = HdrS ] || fail "$1 is no readable Linux kernel for x86 (bzImage)"
version=$(dd if="$1" bs=1 skip=$(($(od -An -tu2 -j526 -N2 "$1") + 512)) count=64 2>/dev/null | tr '\0' ' ' | cut -d' ' -f1)

# The job's user may be unable to read these files, and an upgrade may replace them.
cat "$1" >kernel
cat "$2" >keeper
mkdir -p files/bin files/modules files/new
cat "$busybox" >files/bin/busybox
printf %s "$3" >files/init
chmod 755 . keeper files/init files/bin/busybox
for name in cat insmod ip mount sh sleep switch_root sync tee wc xargs; do ln -s busybox "files/bin/$name"; done

# A kernel without a folder of modules must have these drivers built in.
for root in "${1%/*}" "${1%/*}/.." /; do
    [ -d "$root/lib/modules/$version" ] || continue
    modprobe --config /dev/null --dirname "$root" --set-version "$version" --show-depends --all \
        virtio_mmio virtio_console 9pnet_virtio 9p $MORE_DRIVERS >modules 2>errors || fail "the kernel lacks a driver: $(head -n 1 errors)"
    number=100
    sed -n 's/^insmod \(.*\.ko[.a-z]*\).*/\1/p' modules | awk '!seen[$0]++' | while read -r module; do
        number=$((number + 1))
        case $module in
            *.xz) xz -dc ;;
            *.zst) zstd -dc ;;
            *.gz) gzip -dc ;;
            *) cat ;;
        esac <"$module" >"files/modules/$number.ko"
    done
    break
done
cd files
find . | "$busybox" cpio -o -H newc -R 0:0 >../initrd
