resource "5b1f4c1e-8c1b-4d0e-9f0a-0d6f5c1c2a11" {
    disk {
        resync-rate 20M;
        c-fill-target 1M;
        c-min-rate 20M;
        c-max-rate 100M;
        fencing resource-and-stonith;
    }
    net {
        protocol C;
        cram-hmac-alg sha256;
        shared-secret "c2VjcmV0";
        connect-int 1;
        ping-int 1;
        ping-timeout 5;
        timeout 9;
        after-sb-0pri disconnect;
        after-sb-1pri disconnect;
        after-sb-2pri disconnect;
    }
    on "alma1" {
        address ipv4 192.0.2.1:7801;
        volume 0 {
            device minor 100;
            disk "/dev/loop3";
            meta-disk internal;
            disk {
                size 20971520K;
            }
        }
        volume 1 {
            device minor 101;
            disk "/dev/pool/web-1";
            meta-disk internal;
            disk {
                size 1048576K;
            }
        }
    }
    on "node-1" {
        address ipv4 192.0.2.2:7801;
        volume 0 {
            device minor 100;
            disk "/dev/loop3";
            meta-disk internal;
            disk {
                size 20971520K;
            }
        }
        volume 1 {
            device minor 101;
            disk "/dev/pool/web-1";
            meta-disk internal;
            disk {
                size 1048576K;
            }
        }
    }
}
