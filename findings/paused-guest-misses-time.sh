#!/bin/bash
# A hypervisor pauses a Linux guest for five seconds, as it does for a snapshot. A program in the
# guest measures a lease with CLOCK_BOOTTIME, which includes the time that a system is suspended.
#
# Expected: CLOCK_BOOTTIME or at least the wall clock includes the pause, so that the program can
# tell that its lease has expired.
# Actual: CLOCK_BOOTTIME, CLOCK_MONOTONIC and CLOCK_REALTIME all stand still.
# Workaround: do not let safety depend on a clock. Contact a quorum, or use fencing numbers.
#
# Seen with qemu-system-x86 1:7.2+dfsg-7+deb12u18+b3, an emulated CPU and Linux 6.1.197 (Debian 12)
# on 2027-01-04:
#   CLOCK_BOOTTIME includes the pause: no
#   CLOCK_MONOTONIC includes the pause: no
#   CLOCK_REALTIME includes the pause: no
#
# Exit code: 0 if reproduced, 1 if the behaviour has changed, 2 if the script could not run.

# shellcheck source=findings/hosts.bash
. "$(dirname "$(readlink -f "$0")")/hosts.bash"

packages="qemu-system-x86=1:7.2+dfsg-7+deb12u18+b3 qemu-system-common=1:7.2+dfsg-7+deb12u18+b3
    qemu-system-data=1:7.2+dfsg-7+deb12u18 seabios=1.16.2-1 busybox-static=1:1.35.0-4+deb12u1+b1
    linux-image-6.1.0-61-cloud-amd64=6.1.197-1 libaio1=0.3.113-4 libcapstone4=4.0.2-5
    libdaxctl1=76.1-1 libfdt1=1.6.1-4+b1 libfuse3-3=3.14.0-4 libibverbs1=44.0-2
    libjpeg62-turbo=1:2.1.5-2 libndctl6=76.1-1 libnl-3-200=3.7.0-0.2+b1
    libnl-route-3-200=3.7.0-0.2+b1 libnuma1=2.0.16-1 libpixman-1-0=0.42.2-1 libpmem1=1.12.1-2
    librdmacm1=44.0-2 libslirp0=4.7.0-1 liburing2=2.3-3 libvdeplug2=4.0.1-4"
hosts 0

# The guest prints its three clocks in seconds, five times per second.
mkdir image && cp root/bin/busybox image || exit 2
cat >image/init <<'END'
#!/busybox sh
/busybox mkdir /proc && /busybox mount -t proc proc /proc
while sleep 0.2; do
    monotonic=$(awk '/^now at/ { print $3 / 1e9 }' /proc/timer_list)
    echo "clocks $(cut -d ' ' -f 1 /proc/uptime) $monotonic $(date +%s)"
done
END
chmod 755 image/init
(cd image && printf '%s\n' * | ./busybox cpio -o -H newc >../initrd 2>/dev/null) || exit 2
mkfifo monitor && exec 3<>monitor
: >console
QEMU_MODULE_DIR=$(dirname "$(find "$PWD/root" -name 'accel-tcg-x86_64.so')") \
    qemu-system-x86_64 -L root/usr/share/qemu -L root/usr/share/seabios -accel tcg -m 256 \
    -nodefaults -display none -monitor stdio -serial file:console -kernel root/boot/vmlinuz-* \
    -initrd initrd -append 'console=ttyS0 quiet' <&3 >log.1 2>&1 &

count_samples() { grep -c '^clocks' console; }
# has_samples COUNT
has_samples() { [ "$(count_samples)" -gt "$1" ] && echo yes; }
is_paused() { grep -q 'VM status: paused' log.1 && echo yes; }

# compare FIELD NAME: reports whether a clock has jumped between any two consecutive samples.
compare() {
    awk -v field="$1" -v name="$2" '
        /^clocks.*\r/ { if (count++ && $field - last > 3) jumped = 1; last = $field }
        END { print name " includes the pause: " (jumped ? "yes" : "no") }' console
}

require_state yes has_samples 2 >/dev/null
printf 'stop\ninfo status\n' >&3
require_state yes is_paused >/dev/null
sleep 5
samples=$(count_samples)
echo cont >&3
require_state yes has_samples $((samples + 3)) >/dev/null
expect_output "CLOCK_BOOTTIME includes the pause: no" compare 2 CLOCK_BOOTTIME
expect_output "CLOCK_MONOTONIC includes the pause: no" compare 3 CLOCK_MONOTONIC
expect_output "CLOCK_REALTIME includes the pause: no" compare 4 CLOCK_REALTIME
